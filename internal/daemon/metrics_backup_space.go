package daemon

import "virtlvm/internal/api"

// backupSpace reports the directories of the policies. It omits one that could not be measured.
func (s scrape) backupSpace(all []api.BackupSpace) {
	size := s.gauges("virtlvm_backup_directory_size_bytes", "Size of the file system of a policy's backup directory.", "directory")
	free := s.gauges("virtlvm_backup_directory_free_bytes", "Free space in the file system of a policy's backup directory.", "directory")
	byPolicy := s.gauges("virtlvm_backup_policy_used_bytes", "Size of the backups that a policy has in its directory.", "policy")
	nextRun := s.gauges("virtlvm_backup_policy_next_run_bytes", "Estimate of what a policy's next run adds to its directory.", "policy")
	byGuest := s.gauges("virtlvm_backup_guest_used_bytes", "Size of the backups of the guests with a name.", "directory", "guest")
	for _, dir := range all {
		if dir.Problem != "" {
			continue
		}
		label := validLabel(dir.Dir)
		if dir.Size > 0 {
			size.WithLabelValues(label).Set(float64(dir.Size))
			free.WithLabelValues(label).Set(float64(dir.Free))
		}
		for _, p := range dir.Policies {
			byPolicy.WithLabelValues(p.Policy).Set(float64(p.Used))
			nextRun.WithLabelValues(p.Policy).Set(float64(p.NextRun))
		}
		for _, guest := range dir.Guests {
			byGuest.WithLabelValues(label, validLabel(guest.Guest)).Add(float64(guest.Used))
		}
	}
}
