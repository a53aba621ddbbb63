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

	return offsite.With(ctx, s.Remote, func(remote offsite.Remote) error {
		upload := offsite.Upload{
			Settings: s.Settings,
			Repo:     backupdir.Repo{FS: h.Files, Path: s.Dir},
			To:       remote,
			Flatten:  flattener.Flatten,
			Progress: h.Stdout,
		}
		result, err := upload.Run(ctx)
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
	// Damaged describes the damage that needs an upload (offsite.Findings.Urgent) or the loss of each guest's copy, by the end of
	// the guest's UUID. All but the first few texts are empty.
	Damaged map[string]string `json:"damaged,omitempty"`
	// Unmarked means that the remote does not record some of the damage, so an upload would not notice it.
	Unmarked bool `json:"unmarked,omitempty"`
	// Intact has the ends of the UUIDs of the first guests whose latest backup was verified.
	Intact []string `json:"intact,omitempty"`
	// Absent is the UUID of the selected guest if the remote has no backup of it.
	Absent string `json:"absent,omitempty"`
	// Note is the first note of the findings.
	Note string `json:"note,omitempty"`
	// Unrecognized tells why the remote is not the expected one, which explains all of Damaged.
	Unrecognized string `json:"unrecognized,omitempty"`
}

// endOf returns the last group of a UUID.
func endOf(uuid string) string { return uuid[strings.LastIndex(uuid, "-")+1:] }

// addFindings adds the result of verifying the backups of one guest.
func (r *CopyReport) addFindings(uuid string, found offsite.Findings) {
	r.Verified += found.Verified
	if found.Urgent != "" {
		r.addDamage(uuid, found.Urgent)
	}
	if found.Unmarked {
		r.Unmarked = true
	}
	if r.Note == "" {
		r.Note = cmp.Or(found.Notes...)
	}
}

// addDamage records that the copy of a guest is damaged. It keeps the description only for the first few guests.
func (r *CopyReport) addDamage(uuid, damage string) {
	const mostTexts = 5
	if len(r.Damaged) >= mostTexts {
		damage = ""
	}
	r.Damaged[endOf(uuid)] = damage
}

// addIntact records that the latest backup of a guest is intact.
func (r *CopyReport) addIntact(uuid string) {
	const most = 500
	if len(r.Intact) < most {
		r.Intact = append(r.Intact, endOf(uuid))
	}
}

// IsIntact reports whether the latest backup of a guest was verified.
func (r *CopyReport) IsIntact(uuid string) bool { return slices.Contains(r.Intact, endOf(uuid)) }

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

// verify checks the selected backups, and fills the report. It fails unless it has verified a backup and found no problem.
func (s *VerifyCopies) verify(ctx context.Context, h Host, remote offsite.Remote, report *CopyReport) error {
	guests, err := remote.Find(ctx, s.Guest, s.ID)
	if err != nil {
		return err
	}

	if s.ID == "" && !slices.ContainsFunc(guests, func(g offsite.Guest) bool { return g.UUID == s.Guest.UUID }) {
		report.Absent = s.Guest.UUID
	}

	var problems []string
	lost := maps.Clone(s.Expected)
	for _, guest := range guests {
		found, err := remote.Verify(ctx, guest, s.ID, h.Stdout)
		report.addFindings(guest.UUID, found)
		problems = append(problems, found.Damage...)
		if err != nil {
			problems = append(problems, err.Error())
		}

		latest, _ := guest.Listed().Find("")
		hasPassed := err == nil && found.Verified > 0 && len(found.Damage) == 0
		if hasPassed && cmp.Or(s.ID, latest.ID) == latest.ID {
			report.addIntact(guest.UUID)
		}

		expectedOrLater := func(entry backupdir.Entry) bool { return entry.ID >= lost[guest.UUID] }
		if slices.ContainsFunc(guest.Listed(), expectedOrLater) {
			delete(lost, guest.UUID)
		}
	}

	for _, uuid := range slices.Sorted(maps.Keys(lost)) {
		damage := offsite.Lost(remote.Path, lost[uuid])
		report.addDamage(uuid, damage)
		problems = append(problems, damage)
	}

	if len(report.Damaged) > 0 {
		if err := remote.Check(ctx, s.Identity); err != nil {
			report.Unrecognized = err.Error()
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	return s.failure(report, problems)
}

// failure returns why a completed verification has failed, or nil.
func (s *VerifyCopies) failure(report *CopyReport, problems []string) error {
	switch {
	case report.Unrecognized != "":
		return errors.New(report.Unrecognized)
	case len(problems) > 0:
		return errors.New(strings.Join(problems, "; ") + "; 'virtlvm backup list --remote' shows which backups are affected")
	case report.Verified == 0:
		return fmt.Errorf("%s has no such backup; see 'virtlvm backup list --remote'", s.Remote.Path)
	}
	return nil
}
