# Unit tests of the alert rules: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
  - name: high memory usage
    interval: 1m
    input_series:
      - {series: 'ringkeeper_memory_used_bytes{job="ringkeeper", instance="leaks"}', values: 70+1x30}
      - {series: 'ringkeeper_memory_limit_bytes{job="ringkeeper", instance="leaks"}', values: 100x30}
      - {series: 'ringkeeper_memory_used_bytes{job="ringkeeper", instance="unlimited"}', values: 70x30}
      - {series: 'ringkeeper_memory_limit_bytes{job="ringkeeper", instance="unlimited"}', values: 0x30}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="RingkeeperMemoryHigh", alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="RingkeeperMemoryHigh", alertstate="firing"})
        eval_time: 26m
        exp_samples:
          - {labels: '{instance="leaks"}', value: 1}
  - name: overdue backups
    interval: 1m
    input_series:
      - {series: 'up{job="ringkeeper", namespace="a", pod="works-1"}', values: 1x130}
      - {series: 'up{job="ringkeeper", namespace="a", pod="daily-1"}', values: 1x130}
      - {series: 'up{job="ringkeeper", namespace="a", pod="fails-1"}', values: 1x130}
      - {series: 'up{job="ringkeeper", namespace="a", pod="fails-2"}', values: 1x130}
      - {series: 'up{job="ringkeeper", namespace="a", pod="never-1"}', values: 1x130}
      - {series: 'up{job="ringkeeper", namespace="a", pod="paused-1"}', values: 1x130}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="a", cronjob="works-backup"}', values: 0+60x130}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="a", cronjob="works-backup"}', values: 5+60x130}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="a", cronjob="daily-backup"}', values: 0x130}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="a", cronjob="daily-backup"}', values: 5x130}
      - {series: 'kube_cronjob_next_schedule_time{namespace="a", cronjob="daily-backup"}', values: 86400x130}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="a", cronjob="fails-backup"}', values: 0+60x130}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="a", cronjob="fails-backup"}', values: 5x130}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="a", cronjob="never-backup"}', values: 0+60x130}
      - {series: 'kube_cronjob_spec_suspend{namespace="a", cronjob="paused-backup"}', values: 1x130}
      # Another application's CronJob.
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="b", cronjob="fails-backup"}', values: 0+60x130}
    promql_expr_test:
      - expr: count by (namespace, cronjob) (ALERTS{alertname="RingkeeperBackupFails", alertstate="firing"})
        eval_time: 50m
        exp_samples: []
      - expr: count by (namespace, cronjob) (ALERTS{alertname="RingkeeperBackupFails", alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{namespace="a", cronjob="fails-backup"}', value: 1}
          - {labels: '{namespace="a", cronjob="never-backup"}', value: 1}
          - {labels: '{namespace="a", cronjob="paused-backup"}', value: 1}

  - name: one recent backup is enough for an ensemble
    interval: 1m
    input_series:
      - {series: 'ringkeeper_backup_last_success_timestamp_seconds{ensemble="recent", instance="a"}', values: 0+60x30}
      - {series: 'ringkeeper_backup_last_success_timestamp_seconds{ensemble="recent", instance="b"}', values: 0x30}
      - {series: 'ringkeeper_backup_last_success_timestamp_seconds{ensemble="old", instance="c"}', values: 60x30}
    promql_expr_test:
      - expr: count by (ensemble) (ALERTS{alertname="RingkeeperBackupOld", alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (ensemble) (ALERTS{alertname="RingkeeperBackupOld", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{ensemble="old"}', value: 1}

  - name: each ensemble has its own quorum
    interval: 1m
    input_series:
      - {series: 'up{job="ringkeeper", ensemble="lost", instance="lost1"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="lost", instance="lost2"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="lost", instance="lost3"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="degraded", instance="degraded1"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", ensemble="degraded", instance="degraded1", role="leader"}', values: 1x10}
      - {series: 'up{job="ringkeeper", ensemble="degraded", instance="degraded2"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", ensemble="degraded", instance="degraded2", role="leader"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="degraded", instance="degraded3"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="leaderless", instance="leaderless1"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", ensemble="leaderless", instance="leaderless1", role="leader"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="leaderless", instance="leaderless2"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", ensemble="leaderless", instance="leaderless2", role="leader"}', values: 0x10}
      - {series: 'up{job="ringkeeper", ensemble="leaderless", instance="leaderless3"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", ensemble="leaderless", instance="leaderless3", role="leader"}', values: 0x10}
    promql_expr_test:
      - expr: count by (alertname, ensemble) (ALERTS{severity="critical", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RingkeeperMajorityDown", ensemble="lost"}', value: 1}
          - {labels: '{alertname="RingkeeperNoLeader", ensemble="leaderless"}', value: 1}
    alert_rule_test:
      - alertname: RingkeeperMajorityDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: ringkeeper, ensemble: lost, severity: critical}
            exp_annotations:
              summary: Most servers of lost cannot be scraped
              description: &majority More than half of the servers are down or unreachable. Writes fail without a quorum. Start the servers, or check the network.

  - name: one ensemble without the label
    interval: 1m
    input_series:
      - {series: 'up{job="ringkeeper", instance="zk1"}', values: 1x10}
      - {series: 'ringkeeper_role{job="ringkeeper", instance="zk1", role="leader"}', values: 0x10}
      - {series: 'up{job="ringkeeper", instance="zk2"}', values: 0x10}
      - {series: 'up{job="ringkeeper", instance="zk3"}', values: 0x10}
    alert_rule_test:
      - alertname: RingkeeperMajorityDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: ringkeeper, severity: critical}
            exp_annotations:
              summary: Most servers cannot be scraped
              description: *majority

  - name: disk space and sequence numbers that run out
    interval: 1m
    input_series:
      - {series: 'ringkeeper_disk_size_bytes{job="ringkeeper", instance="small", directory="log"}', values: 1000x10}
      - {series: 'ringkeeper_disk_free_bytes{job="ringkeeper", instance="small", directory="log"}', values: 200x10}
      - {series: 'ringkeeper_disk_reserve_bytes{job="ringkeeper", instance="small", directory="log"}', values: 130x10}
      - {series: 'ringkeeper_disk_size_bytes{job="ringkeeper", instance="large", directory="data"}', values: 10000x10}
      - {series: 'ringkeeper_disk_free_bytes{job="ringkeeper", instance="large", directory="data"}', values: 900x10}
      - {series: 'ringkeeper_disk_reserve_bytes{job="ringkeeper", instance="large", directory="data"}', values: 130x10}
      - {series: 'ringkeeper_disk_size_bytes{job="ringkeeper", instance="fine", directory="log"}', values: 1000x10}
      - {series: 'ringkeeper_disk_free_bytes{job="ringkeeper", instance="fine", directory="log"}', values: 500x10}
      - {series: 'ringkeeper_disk_reserve_bytes{job="ringkeeper", instance="fine", directory="log"}', values: 130x10}
      - {series: 'ringkeeper_highest_sequence_number{job="ringkeeper", ensemble="old"}', values: 1100000000x10}
      - {series: 'ringkeeper_highest_sequence_number{job="ringkeeper", ensemble="young"}', values: 1000000000x10}
    promql_expr_test:
      - expr: count by (alertname, instance, ensemble) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RingkeeperDiskSpaceLow", instance="small"}', value: 1}
          - {labels: '{alertname="RingkeeperDiskSpaceLow", instance="large"}', value: 1}
          - {labels: '{alertname="RingkeeperSequenceNumbersRunOut", ensemble="old"}', value: 1}

  - name: a mismatch is reported for an hour, and for as long as it stops a server
    interval: 30s
    input_series:
      - {series: 'digest_mismatches_count{job="ringkeeper", instance="leader"}', values: 0x10 1x230}
      - {series: 'ringkeeper_serving{job="ringkeeper", instance="leader"}', values: 1x240}
      - {series: 'digest_mismatches_count{job="ringkeeper", instance="quarantined"}', values: 1x240}
      - {series: 'ringkeeper_serving{job="ringkeeper", instance="quarantined"}', values: 0x240}
      - {series: 'digest_mismatches_count{job="ringkeeper", instance="partitioned"}', values: 0x240}
      - {series: 'ringkeeper_serving{job="ringkeeper", instance="partitioned"}', values: 0x240}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="RingkeeperDataDiffers", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{instance="leader"}', value: 1}
          - {labels: '{instance="quarantined"}', value: 1}
      - expr: count by (instance) (ALERTS{alertname="RingkeeperDataDiffers", alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{instance="quarantined"}', value: 1}

  - name: a lossy link and a stalled disk are named, and only new epochs are leader changes
    interval: 1m
    input_series:
      - {series: 'looking_count{job="ringkeeper", instance="rejoining"}', values: 0+1x10}
      - {series: 'ringkeeper_epoch{job="ringkeeper", instance="rejoining"}', values: 9x10}
      - {series: 'ringkeeper_epoch{job="ringkeeper", instance="replaced"}', values: 0x2 9x7}
      - {series: 'ringkeeper_epoch{job="ringkeeper", instance="electing"}', values: 9x5 13x4}
      - {series: 'ringkeeper_heartbeat_gaps_total{job="ringkeeper", instance="rejoining", server="2"}', values: 1+1x10}
      - {series: 'ringkeeper_heartbeat_gaps_total{job="ringkeeper", instance="rejoining", server="3"}', values: 1x10}
      - {series: 'ringkeeper_log_lag_seconds{job="ringkeeper", instance="hung"}', values: 0+60x10}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RingkeeperLeaderChanges", instance="electing"}', value: 1}
          - {labels: '{alertname="RingkeeperLinkUnsteady", instance="rejoining", server="2"}', value: 1}
          - {labels: '{alertname="RingkeeperDiskStalled", instance="hung"}', value: 1}

  - name: different durability modes raise an alert only within one ensemble
    interval: 1m
    input_series:
      - {series: 'ringkeeper_log_durability{job="ringkeeper", ensemble="a", instance="a1", mode="always"}', values: 1x40}
      - {series: 'ringkeeper_log_durability{job="ringkeeper", ensemble="a", instance="a2", mode="os"}', values: 1x40}
      - {series: 'ringkeeper_log_durability{job="ringkeeper", ensemble="b", instance="b1", mode="always"}', values: 0x40}
      - {series: 'ringkeeper_log_durability{job="ringkeeper", ensemble="b", instance="b1", mode="os"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, ensemble) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="RingkeeperDurabilityDiffers", ensemble="a"}', value: 1}

  - name: a short-lived CRL raises an alert only when it is overdue
    interval: 1m
    input_series:
      - {series: 'ringkeeper_tls_crl_expiry_seconds{job="ringkeeper", instance="refreshed"}', values: 3600-60x15}
      - {series: 'ringkeeper_tls_crl_overdue{job="ringkeeper", instance="refreshed"}', values: 0x15}
      - {series: 'ringkeeper_tls_crl_overdue{job="ringkeeper", instance="stale"}', values: 0x10 1x4}
      - {series: 'ringkeeper_tls_certificate_expiry_seconds{job="ringkeeper", instance="old"}', values: 86400-60x15}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="RingkeeperCrlExpires", instance="stale"}', value: 1}
          - {labels: '{alertname="RingkeeperCertificateExpires", instance="old"}', value: 1}
