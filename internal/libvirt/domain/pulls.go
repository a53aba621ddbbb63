package domain

import "slices"

// JobPull is the Job.Type of a block pull.
const JobPull = "pull"

// OnlyPulls reports whether a running guest has jobs, and all are block pulls. Those open no further image, and switch none.
func (d *Domain) OnlyPulls() bool {
	return d.HasJobs() && !slices.ContainsFunc(d.Disks, func(disk Disk) bool { return disk.Job.Type != "" && disk.Job.Type != JobPull })
}
