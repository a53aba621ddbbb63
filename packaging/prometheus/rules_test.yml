# Run by `make check-alerts`. Only host "bad" has faults, and host "gone" disappears.
rule_files: [virtlvm.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'node_textfile_mtime_seconds{instance="good",file="/var/lib/virtlvm.prom"}', values: 0+60x30}
      - {series: 'node_textfile_mtime_seconds{instance="bad",file="/var/lib/virtlvm.prom"}', values: 0x30}
      - {series: 'virtlvm_ready{instance="good"}', values: 0x2 1x28}
      - {series: 'virtlvm_ready{instance="bad"}', values: 0x30}
      - {series: 'virtlvm_ready{instance="gone"}', values: 1x5 stale}
      - {series: 'virtlvm_break_glass{instance="good"}', values: 0x30}
      - {series: 'virtlvm_break_glass{instance="bad"}', values: 1x30}
      - {series: 'virtlvm_program_failures_total{instance="good",class="stuck"}', values: 1x30}
      - {series: 'virtlvm_program_failures_total{instance="bad",class="stuck"}', values: _x25 1x5}
      - {series: 'virtlvm_problems{instance="good"}', values: 0x28 1x2}
      - {series: 'virtlvm_problems{instance="bad"}', values: 1x30}
      - {series: 'virtlvm_alarm{instance="bad",key="path/bad",severity="warning"}', values: 1x30}
      - {series: 'virtlvm_pending_oldest_seconds{instance="good"}', values: 60x30}
      - {series: 'virtlvm_pending_oldest_seconds{instance="bad"}', values: 0+60x30}
      - {series: 'virtlvm_vg_low_space{instance="good"}', values: 0x30}
      - {series: 'virtlvm_vg_low_space{instance="bad"}', values: 1x30}
      - {series: 'virtlvm_vg_metadata_size_bytes{instance="good"}', values: 100x30}
      - {series: 'virtlvm_vg_metadata_free_bytes{instance="good"}', values: 31x30}
      - {series: 'virtlvm_vg_metadata_size_bytes{instance="bad"}', values: 100x30}
      - {series: 'virtlvm_vg_metadata_free_bytes{instance="bad"}', values: 29x30}
      - {series: 'virtlvm_peer_errors_total{instance="good",kind="unreachable"}', values: 0x25 1x5}
      - {series: 'virtlvm_peer_errors_total{instance="bad",kind="unreachable"}', values: 0+1x30}
      - {series: 'virtlvm_backup_overdue{instance="good",guest="a"}', values: 0x30}
      - {series: 'virtlvm_backup_overdue{instance="good",guest="b"}', values: 1x30}
      - {series: 'virtlvm_backup_overdue{instance="bad",guest="b"}', values: 1x30}
      - {series: 'virtlvm_backup_failed{instance="good",guest="a"}', values: 0x25 1x5}
      - {series: 'virtlvm_backup_failed{instance="good",guest="b"}', values: 1x30}
      - {series: 'virtlvm_ha_guest_state{instance="good",guest="a",state="protected"}', values: 1x30}
      - {series: 'virtlvm_ha_guest_state{instance="good",guest="b",state="failed"}', values: 1x30}
      - {series: 'virtlvm_ha_restarts_total{instance="good",outcome="ok"}', values: 0x30}
      - {series: 'virtlvm_ha_restarts_total{instance="bad",outcome="ok"}', values: 0x20 1x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="VirtlvmMetricsStale",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmMetricsMissing",instance="gone"}', value: 1}
          - {labels: '{alertname="VirtlvmNotReady",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmBreakGlass",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmLVMStuck",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmProblems",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmAlarm"}', value: 1}
          - {labels: '{alertname="VirtlvmVolumePending",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmLowSpace",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmLowMetadataSpace",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmPeerErrors",instance="bad"}', value: 1}
          - {labels: '{alertname="VirtlvmBackupOverdue"}', value: 1}
          - {labels: '{alertname="VirtlvmBackupFailed"}', value: 1}
          - {labels: '{alertname="VirtlvmGuestDown"}', value: 1}
          - {labels: '{alertname="VirtlvmGuestRestarted",instance="bad"}', value: 1}
