package step

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/disk/qemuimg"
)

// CopyBackups is a step that uploads the backups of a guest. Its last line of output is an api.BackupCopyResult.
type CopyBackups struct {
	offsite.Settings
	Dir string `json:"dir"`
}

// Step returns the command line.
func (s *CopyBackups) Step() []string { return commandLine("copy-backups", s) }

func (s *CopyBackups) run(ctx context.Context, h Host) error {
	h.useShare(0)
	flattener := diskbackup.Job{Files: h.Files, Libvirt: h.Libvirt, Progress: h.Stdout}
	u := offsite.Upload{Settings: s.Settings, Repo: backupdir.Repo{FS: h.Files, Path: s.Dir}, Flatten: flattener.Flatten, Progress: h.Stdout}
	result, err := u.Run(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(h.Stdout).Encode(result)
}

// VerifyCopies is a step that verifies the backups in a remote. Its last line of output is an api.BackupVerifyResult.
type VerifyCopies struct {
	Remote rclone.Remote     `json:"remote"`
	Guest  offsite.Selection `json:"guest"`
	ID     string            `json:"id,omitempty"` // all backups by default
	// Scratch is a private directory, without symbolic links in its path.
	Scratch string `json:"scratch"`
}

// Step returns the command line.
func (s *VerifyCopies) Step() []string { return commandLine("verify-copies", s) }

func (s *VerifyCopies) run(ctx context.Context, h Host) error {
	h.useShare(0)
	guests, err := offsite.Find(ctx, s.Remote, s.Guest)
	if err != nil {
		return err
	}
	var result api.BackupVerifyResult
	var problems []string
	for _, c := range s.chains(guests) {
		ids := c.IDs
		if s.ID != "" {
			ids = []string{s.ID}
		}
		if s.ID != "" && c.Damaged() { // a policy's retries would download it each time
			problems = append(problems, c.Dir+" has failed an earlier verification")
			continue
		}
		qemuimg.Announce(h.Stdout, "verifying "+c.Dir, 0)
		if err := s.verify(ctx, h, c, ids); errors.Is(err, backupdir.ErrDamaged) {
			problems = append(problems, err.Error())
		} else if err != nil {
			return err
		}
		result.Verified += len(ids)
	}
	switch {
	case len(problems) > 0:
		return errors.New(strings.Join(problems, "; ") + "; the next 'virtlvm backup copy' begins a new chain")
	case result.Verified == 0:
		return fmt.Errorf("%s has no such backup; see 'virtlvm backup list --remote'", s.Remote.Path)
	}
	return json.NewEncoder(h.Stdout).Encode(result)
}

// chains returns all that have a backup, or the one from which the selected backup would be restored.
func (s *VerifyCopies) chains(guests []offsite.Guest) (all []offsite.Chain) {
	for _, g := range guests {
		for _, e := range g.Entries() {
			if e.ID == s.ID {
				all = []offsite.Chain{e.Chain}
			} else if s.ID == "" && e.ID == e.Chain.IDs[0] {
				all = append(all, e.Chain)
			}
		}
	}
	return all
}

func (s *VerifyCopies) verify(ctx context.Context, h Host, c offsite.Chain, ids []string) error {
	dir, err := os.MkdirTemp(s.Scratch, "")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	session, err := s.Remote.Open(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	return (&offsite.Reader{Session: session, Chain: c}).Verify(ctx, backupdir.Repo{FS: h.Files, Path: dir}, ids)
}
