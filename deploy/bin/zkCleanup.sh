#!/usr/bin/env bash
# For timers and scripts that have ZooKeeper's old snapshots and logs removed. A Ringkeeper server does that itself, and keeps
# autopurge.snapRetainCount snapshots: there is nothing left to do.

echo "nothing to remove: the server itself removes snapshots and log files that nobody needs (autopurge.*)"
