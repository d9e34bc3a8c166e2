# Prometheus alert rules for Ringkeeper. The label `ensemble` of the targets tells several ensembles apart.
# docs/reference/metrics.md explains the metrics.
groups:
  - name: ringkeeper
    rules:
      - alert: RingkeeperDown
        expr: up{job="ringkeeper"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The process or its host is down, or unreachable over the network. The ensemble stays available while a majority of the voters is up."

      - alert: RingkeeperMajorityDown
        expr: count by (job, ensemble) (up{job="ringkeeper"} == 0) * 2 > count by (job, ensemble) (up{job="ringkeeper"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Most servers{{ with $labels.ensemble }} of {{ . }}{{ end }} cannot be scraped"
          description: "More than half of the servers are down or unreachable. Writes fail without a quorum. Start the servers, or check the network."

      - alert: RingkeeperNotServing
        expr: ringkeeper_serving{job="ringkeeper"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not serving: it has no leader"
          description: "The server is not serving requests. Its /health/ready endpoint shows which voters it can reach."

      - alert: RingkeeperNoLeader
        expr: sum by (ensemble) (ringkeeper_role{job="ringkeeper", role=~"leader|standalone"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The ensemble{{ with $labels.ensemble }} {{ . }}{{ end }} has no leader"
          description: "Writes are unavailable. Start the servers that are down: a quorum needs a majority of the voters."

      - alert: RingkeeperDataDiffers
        expr: |
          increase(digest_mismatches_count{job="ringkeeper"}[1h]) > 0
            or (digest_mismatches_count{job="ringkeeper"} > 0 and max_over_time(ringkeeper_serving{job="ringkeeper"}[1m]) == 0)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and another server have had different data"
          description: "Keep the directories of all servers, and run `ringkeeper status`. If it reports no problem, a restart has repaired a server's tree: find that server in the logs, and test its memory."

      - alert: RingkeeperOneServerFromStandstill
        expr: |
          (synced_followers{job="ringkeeper"} + 1) <= floor(quorum_size{job="ringkeeper"} / 2) + 1
            and quorum_size{job="ringkeeper"} > 2 and on (instance) ringkeeper_role{job="ringkeeper", role="leader"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One more server failure will cause quorum loss and stop writes"
          description: "Only {{ $value }} voters are in sync, including the leader {{ $labels.instance }}. That is the minimum for a quorum."

      - alert: RingkeeperLeaderChanges
        expr: ringkeeper_epoch{job="ringkeeper"} - (min_over_time(ringkeeper_epoch{job="ringkeeper"}[15m]) > 0) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value }} elections in 15 minutes"
          description: "Servers are losing contact with each other. Check for CPU saturation and network problems, or raise the failure-detection timeout (ensemble.silence.min.ms)."

      - alert: RingkeeperLinkUnsteady
        expr: increase(ringkeeper_heartbeat_gaps_total{job="ringkeeper"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps missing heartbeats from server {{ $labels.server }}"
          description: "Check the network between the two for packet loss. If all servers miss the same one, check its host for pauses and CPU quotas."

      - alert: RingkeeperServerLags
        expr: ringkeeper_learner_lag_seconds{job="ringkeeper"} > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.server }} lags behind the leader by {{ $value }} s"
          description: "Its disk or its network connection is slow. It does not contribute to the quorum until it has caught up."

      - alert: RingkeeperDiskSpaceLow
        expr: |
          min without (directory) (
            ringkeeper_disk_free_bytes{job="ringkeeper"} < 2 * ringkeeper_disk_reserve_bytes{job="ringkeeper"}
              or ringkeeper_disk_free_bytes{job="ringkeeper"} < 0.1 * ringkeeper_disk_size_bytes{job="ringkeeper"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space"
          description: "To keep serving, the server deletes old snapshots and transaction logs early. Enlarge the disk, or move other files away."

      - alert: RingkeeperDiskFull
        expr: ringkeeper_log_room{job="ringkeeper"} == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes: no disk space for the transaction log"
          description: "Free some space on the dataLogDir disk. The server then resumes automatically."

      - alert: RingkeeperMemoryHigh
        expr: ringkeeper_memory_used_bytes{job="ringkeeper"} / (ringkeeper_memory_limit_bytes{job="ringkeeper"} > 0) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: "An application may be leaking znodes: ringkeeper status names the path that grows. Delete znodes, set a quota, or give the server more memory."

      - alert: RingkeeperMemoryShort
        expr: ringkeeper_memory_short{job="ringkeeper"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is under memory pressure"
          description: "The server is rejecting the writes of applications that keep growing, and may soon reject all that add data, and new sessions. ringkeeper status names the path. Delete znodes, or give the server more memory."

      - alert: RingkeeperSlowDisk
        expr: |
          histogram_quantile(0.99, rate(ringkeeper_log_sync_seconds_bucket{job="ringkeeper"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: p99 fsync latency of the transaction log is {{ $value }} s"
          description: "Writes are waiting for the dataLogDir disk. Check whether other workloads are using it."

      - alert: RingkeeperDiskStalled
        expr: ringkeeper_log_lag_seconds{job="ringkeeper"} > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: writes wait {{ $value | humanizeDuration }} for the transaction log's disk"
          description: "The dataLogDir disk is stalled or throttled. Check the volume's limits, and the kernel log."

      - alert: RingkeeperDurabilityDiffers
        expr: count by (ensemble) (count by (ensemble, mode) (ringkeeper_log_durability{job="ringkeeper"} == 1)) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The servers{{ with $labels.ensemble }} of {{ . }}{{ end }} have different values of log.durability"
          description: "A power failure can lose acknowledged writes, and then leave the ensemble without a leader. Give all servers the same mode; `ringkeeper status` names those that do not have `always`."

      - alert: RingkeeperSlowRequests
        expr: rate(ringkeeper_slow_requests_total{job="ringkeeper"}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} slow requests per second"
          description: "See /commands/slow_requests on this server for the latency of each stage."

      - alert: RingkeeperExecutorBusy
        expr: rate(ringkeeper_executor_busy_seconds_total{job="ringkeeper"}[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Executor {{ $labels.executor }} of {{ $labels.instance }} uses {{ $value }} of a core"
          description: "The executor thread is close to saturating its CPU core. Look for the busiest clients with ringkeeper top. More cores or observers help with reads and watches; writes need a faster core."

      - alert: RingkeeperSnapshotsFail
        expr: increase(ringkeeper_snapshot_failures_total{job="ringkeeper"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not take a snapshot"
          description: "See the server log for the cause. The transaction log keeps growing until a snapshot succeeds."

      - alert: RingkeeperClockIsWrong
        expr: abs(ringkeeper_clock_difference_seconds{job="ringkeeper"}) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from that of most servers by {{ $value | humanizeDuration }}"
          description: "Correct the clock skew (check NTP). Until then, the server uses the other servers' time while it is the leader."

      - alert: RingkeeperCertificateExpires
        expr: ringkeeper_tls_certificate_expiry_seconds{job="ringkeeper"} < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Clients or peers will reject the certificate once it or its intermediate CA has expired; `ringkeeper status` names which. Replace the file that contains it (the server log names it), and send SIGHUP."

      # Many CRLs last only hours or days, so the server compares the time that is left with the CRL's validity.
      - alert: RingkeeperCrlExpires
        expr: ringkeeper_tls_crl_overdue{job="ringkeeper"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A certificate revocation list (CRL) of {{ $labels.instance }} has expired, or will soon"
          description: "The server rejects all certificates that an expired CRL covers; `ringkeeper status` names it. Replace the file (ssl.crl.location or ssl.quorum.crl.location) and send SIGHUP, or check the server log for failed downloads."

      - alert: RingkeeperSequenceNumbersRunOut
        expr: max by (ensemble) (ringkeeper_highest_sequence_number{job="ringkeeper"}) / 2147483647 > 0.5
        labels: {severity: warning}
        annotations:
          summary: "A znode{{ with $labels.ensemble }} of {{ . }}{{ end }} has used {{ $value | humanizePercentage }} of its sequence numbers"
          description: "At 100%, sequential creates below it are rejected. The server log names it. Stop its clients, and delete and recreate it."

      - alert: RingkeeperFewDescriptors
        expr: process_open_fds{job="ringkeeper"} / process_max_fds{job="ringkeeper"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "Raise LimitNOFILE, or look for clients that open too many connections."

      - alert: RingkeeperConnectionsRefused
        expr: increase(ringkeeper_connections_closed_total{job="ringkeeper", reason="limit"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rejected {{ $value }} connections"
          description: "A connection limit was reached: maxClientCnxns (per client address) or maxCnxns (total)."

      # For the Helm chart's backups. It needs kube-state-metrics, and the labels `namespace` and `pod` on the servers.
      - alert: RingkeeperBackupFails
        expr: |
          (
            kube_cronjob_status_last_schedule_time unless kube_cronjob_status_last_successful_time >= kube_cronjob_status_last_schedule_time
              or kube_cronjob_next_schedule_time < time() or kube_cronjob_spec_suspend == 1
          ) and on (namespace, cronjob) label_replace(up{job="ringkeeper"}, "cronjob", "$1-backup", "pod", "(.+)-[0-9]+")
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.namespace }}/{{ $labels.cronjob }} has succeeded for an hour after it was due"
          description: "Its jobs fail, hang or cannot start, or the CronJob is suspended. Read the log of its newest job."

      # For ringkeeper-backup.timer. It needs the node exporter's textfile collector, scraped with the label `ensemble`.
      - alert: RingkeeperBackupOld
        expr: time() - max by (ensemble) (ringkeeper_backup_last_success_timestamp_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No server of ensemble {{ $labels.ensemble }} has had a successful backup for 15 minutes"
          description: "Run `journalctl -u ringkeeper-backup` and `systemctl status ringkeeper-backup.timer` on its hosts."
