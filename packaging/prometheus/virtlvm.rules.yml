# Prometheus alerting rules for virtlvm. See how-to/monitor.md in the manual.
groups:
  - name: virtlvm
    rules:
      - alert: VirtlvmMetricsStale
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?virtlvm\\.prom"} > 120
        labels: {severity: critical}
        annotations:
          summary: virtlvmd on {{ $labels.instance }} has stopped writing metrics
          description: Run "systemctl status virtlvmd".
      - alert: VirtlvmMetricsMissing
        expr: max_over_time(virtlvm_ready[1h]) unless virtlvm_ready
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The metrics of {{ $labels.instance }} have disappeared
          description: Run "virtlvm host list" on another host.
      - alert: VirtlvmNotReady
        expr: virtlvm_ready == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: virtlvmd on {{ $labels.instance }} has not finished starting
          description: Read "journalctl -u virtlvmd".
      - alert: VirtlvmBreakGlass
        expr: virtlvm_break_glass == 1
        labels: {severity: critical}
        annotations:
          summary: Guests on {{ $labels.instance }} start without lock checks
          description: Remove the break-glass file when the emergency is over.
      - alert: VirtlvmLVMStuck
        # The series is created by its first failure, which increase() does not count.
        expr: >-
          increase(virtlvm_program_failures_total{class="stuck"}[15m]) > 0
          or (virtlvm_program_failures_total{class="stuck"} unless virtlvm_program_failures_total offset 15m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.program }} has hung on {{ $labels.instance }}"
          description: Check the paths to the SAN, and run "virtlvm status".
      - alert: VirtlvmProblems
        expr: virtlvm_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs attention"
          description: Run "virtlvm status".
      - alert: VirtlvmAlarm
        expr: max by (key, severity) (virtlvm_alarm) > 0
        for: 1m
        annotations:
          summary: "The alarm {{ $labels.key }} is raised"
          description: Run "virtlvm alarm list".
      - alert: VirtlvmVolumePending
        expr: virtlvm_pending_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: A volume on {{ $labels.instance }} has not reached its required lock mode
          description: Run "virtlvm status" for the reason.
      - alert: VirtlvmLowSpace
        expr: virtlvm_vg_low_space == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The volume group {{ $labels.vg }} is low on space
          description: Extend it or delete volumes. Guests with thin volumes pause when it is full.
      - alert: VirtlvmLowMetadataSpace
        expr: virtlvm_vg_metadata_free_bytes / virtlvm_vg_metadata_size_bytes < 0.3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The LVM metadata area of the volume group {{ $labels.vg }} is filling up
          description: No volume can grow once it is full. Run "virtlvm check" for the remedy.
      - alert: VirtlvmPeerErrors
        expr: increase(virtlvm_peer_errors_total{kind="unreachable"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.host }}"
          description: Run "virtlvm peer test".
      # Every host reports the guests of the whole cluster, so these rules drop the instance.
      - alert: VirtlvmBackupOverdue
        expr: max without (instance) (virtlvm_backup_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The backup of {{ $labels.guest }} by the policy {{ $labels.policy }} is overdue
          description: Run "virtlvm backup status".
      - alert: VirtlvmBackupFailed
        expr: max without (instance) (virtlvm_backup_failed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The backup policy {{ $labels.policy }} has failed for {{ $labels.guest }}
          description: Run "virtlvm backup status".
      - alert: VirtlvmGuestDown
        expr: max without (instance, state) (virtlvm_ha_guest_state{state=~"restarting|failed|blocked"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.guest }} has failed and was not restarted"
          description: Run "virtlvm ha status".
      - alert: VirtlvmGuestRestarted
        expr: increase(virtlvm_ha_restarts_total{outcome="ok"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted a guest after a failure"
          description: Run "virtlvm events" and "virtlvm host list".
