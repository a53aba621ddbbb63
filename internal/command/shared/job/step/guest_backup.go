package step

import (
	"context"
	"errors"
	"sync"

	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/rpc"
)

// GuestBackup is a step that copies the disks of a guest and commits the backup.
type GuestBackup struct {
	diskbackup.Request
	Freeze    bool   `json:"freeze"`              // as in BackupStep
	QEMUDir   string `json:"qemu_dir"`            // as in hostfile.FS
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s
}

// Step returns the command line.
func (s *GuestBackup) Step() []string { return commandLine("guest-backup", s) }

func (s *GuestBackup) run(ctx context.Context, h Host) error {
	h.useShare(s.Bandwidth)
	h.Files.QEMUDir = s.QEMUDir
	freeze := s.Freeze
	run := func(ctx context.Context, doc string, read func(context.Context) error) (frozen bool, err error) {
		b := backup{UUID: s.Manifest.UUID, XML: doc, Freeze: freeze}
		freeze = false // the daemon does not thaw the guest of a killed job that has printed ThawedWord
		if read == nil {
			err = b.run(ctx, h)
		} else if err = b.start(ctx, h); err == nil {
			err = b.pull(ctx, h, read)
		}
		return b.wasFrozen(), err
	}
	err := diskbackup.Job{Request: s.Request, Files: h.Files, Libvirt: h.Libvirt, Backup: run, Progress: h.Stdout, Warn: h.log}.Run(ctx)
	if err == nil {
		return nil
	}
	h.log(err)
	h.report("\n" + FailedWord)
	return exitError(exitFailure)
}

// pull calls read, and ends the backup. The exports show one instant only while libvirt's job lasts, so it checks that
// the job has outlived the last read.
func (b *backup) pull(ctx context.Context, h Host, read func(context.Context) error) error {
	reading, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { // the copy may be waiting for the share
		defer stop()
		for wait.Sleep(reading, 5*pollInterval) {
			_ = b.thaw(ctx, h) //nolint:errcheck // start has logged the failure
			if job, err := h.Libvirt.JobStats(reading, b.UUID); err == nil && !job.Backup || rpc.NotRunning(err) {
				return
			}
		}
	})
	failed := read(reading)
	stop()
	watcher.Wait()
	if err := b.wait(reading, h); !errors.Is(err, context.Canceled) {
		return err
	}
	if !b.aborted {
		return errors.New("libvirt's backup job was aborted, as happens when its scratch volume cannot grow; see the events in 'virtlvm status'")
	}
	return failed
}
