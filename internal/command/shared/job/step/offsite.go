package step

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
)

// CopyBackups is a step that uploads the backups of a guest. Its last line of output is an api.BackupCopyResult, also if it fails.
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
	return offsite.With(ctx, s.Remote, func(r offsite.Remote) error {
		u.To = r
		result, err := u.Run(ctx)
		return errors.Join(err, json.NewEncoder(h.Stdout).Encode(result))
	})
}

// VerifyCopies is a step that verifies the backups in a remote. Its last line of output is a CopyReport, also if it fails.
type VerifyCopies struct {
	Remote rclone.Remote     `json:"remote"`
	Guest  offsite.Selection `json:"guest"`
	ID     string            `json:"id,omitempty"` // all backups by default
	// Expected has the backup that the policies have last uploaded of each selected guest, by UUID.
	Expected map[string]string `json:"expected,omitempty"`
	// Identity tells a loss from a remote that is not mounted, or has another password.
	Identity offsite.Identity `json:"identity,omitzero"`
	// Scratch occurs in the stored steps of release 0.3.0.
	Scratch string `json:"scratch,omitempty"`
}

// CopyReport is the output of VerifyCopies. Only the end of a job's output is kept, so it is brief about many guests.
type CopyReport struct {
	api.BackupVerifyResult
	// Damaged has offsite.Findings.Urgent by the end of each guest's UUID. All but the first few texts are empty.
	Damaged  map[string]string `json:"damaged,omitempty"`
	Unmarked bool              `json:"unmarked,omitempty"`
	Note     string            `json:"note,omitempty"`
	// Unrecognized tells why the remote is not the expected one, which explains all of Damaged.
	Unrecognized string `json:"unrecognized,omitempty"`
}

func endOf(uuid string) string { return uuid[strings.LastIndex(uuid, "-")+1:] }

func (r *CopyReport) add(uuid, damage string) {
	const mostTexts = 5
	if len(r.Damaged) >= mostTexts {
		damage = ""
	}
	r.Damaged[endOf(uuid)] = damage
}

// Damage describes what was found in the copy of a guest.
func (r *CopyReport) Damage(uuid string) (text string, found bool) {
	text, found = r.Damaged[endOf(uuid)]
	return cmp.Or(r.Unrecognized, text, "a file in the remote is damaged or missing"), found
}

// Step returns the command line.
func (s *VerifyCopies) Step() []string { return commandLine("verify-copies", s) }

func (s *VerifyCopies) run(ctx context.Context, h Host) error {
	return offsite.With(ctx, s.Remote, func(r offsite.Remote) error {
		report := CopyReport{Damaged: map[string]string{}}
		err := s.verify(ctx, h, r, &report)
		return errors.Join(err, json.NewEncoder(h.Stdout).Encode(report))
	})
}

func (s *VerifyCopies) verify(ctx context.Context, h Host, r offsite.Remote, report *CopyReport) error {
	guests, err := r.Find(ctx, s.Guest, s.ID)
	if err != nil {
		return err
	}
	var problems []string
	lost := maps.Clone(s.Expected)
	for _, g := range guests {
		found, unread := r.Verify(ctx, g, s.ID, h.Stdout)
		report.Verified += found.Verified
		problems = append(problems, found.Damage...)
		if unread != nil {
			problems = append(problems, unread.Error())
		}
		if found.Urgent != "" {
			report.add(g.UUID, found.Urgent)
		}
		report.Unmarked = report.Unmarked || found.Unmarked
		report.Note = cmp.Or(report.Note, cmp.Or(found.Notes...))
		if slices.ContainsFunc(g.Listed(), func(e backupdir.Entry) bool { return e.ID >= lost[g.UUID] }) {
			delete(lost, g.UUID)
		}
	}
	for _, uuid := range slices.Sorted(maps.Keys(lost)) {
		damage := offsite.Lost(r.Path, lost[uuid])
		report.add(uuid, damage)
		problems = append(problems, damage)
	}
	if len(report.Damaged) > 0 {
		if err := r.Check(ctx, s.Identity); err != nil {
			report.Unrecognized = err.Error()
		}
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case report.Unrecognized != "":
		return errors.New(report.Unrecognized)
	case len(problems) > 0:
		return errors.New(strings.Join(problems, "; ") + "; 'virtlvm backup list --remote' shows which backups are affected")
	case report.Verified == 0:
		return fmt.Errorf("%s has no such backup; see 'virtlvm backup list --remote'", s.Remote.Path)
	}
	return nil
}
