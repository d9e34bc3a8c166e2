# Unit tests of the alert rules: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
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
