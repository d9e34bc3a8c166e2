#!/usr/bin/env bash
# A no-op for cron jobs and scripts that purge ZooKeeper's old snapshots and transaction logs. A Ringkeeper server
# purges them itself, and keeps autopurge.snapRetainCount snapshots.

echo "nothing to remove: the server purges old snapshots and transaction logs automatically (see autopurge.*)"
