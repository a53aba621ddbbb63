package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/qemuimg"
)

// longestChain leaves room below backupdir.MaxDepth.
const longestChain = backupdir.MaxDepth - 12

// Settings describe the copy of one guest's backups.
type Settings struct {
	Remote rclone.Remote `json:"remote"`
	UUID   string        `json:"uuid"`
	// Since is that of backupdir.Copy.
	Since     time.Time `json:"since"`
	ChainDays int       `json:"chain_days"`
	NewChain  bool      `json:"new_chain,omitempty"`
	// Keep has the rules of all policies that use the remote. Without any, no chain expires.
	Keep []Rules `json:"keep,omitempty"`
}

// Upload copies the backups that a remote lacks. It derives all from the two listings, so any host can continue it. It never
// holds the directory's lock while it transfers data.
type Upload struct {
	Settings
	Repo backupdir.Repo
	// Flatten is diskbackup.Job.Flatten.
	Flatten  func(context.Context, backupdir.Source, qcow2.Output) error
	Progress io.Writer

	guest  Guest
	result api.BackupCopyResult
}

func (u *Upload) copy() backupdir.Copy { return backupdir.Copy{Remote: u.Remote.Path, Since: u.Since} }

// Run uploads until the remote has the latest backup, and then removes expired chains.
func (u *Upload) Run(ctx context.Context) (api.BackupCopyResult, error) {
	qemuimg.Announce(u.Progress, "waiting for another upload", 0)
	unlock, err := u.Repo.LockCopy(ctx, u.copy())
	if err != nil {
		return u.result, err
	}
	defer unlock()
	for skipped := map[string]error{}; ; {
		qemuimg.Announce(u.Progress, "listing the remote", 0)
		ids, last, err := u.observe(ctx)
		if err != nil {
			return u.result, err
		}
		latest, waiting := ids[len(ids)-1], u.copy().After(ids, last.ID)
		if last.ID == latest && (last.Chain.Damaged() || u.NewChain) {
			waiting = []string{latest}
		}
		waiting = slices.DeleteFunc(waiting, func(id string) bool { return skipped[id] != nil })
		switch {
		case skipped[latest] != nil:
			return u.result, skipped[latest]
		case len(waiting) == 0:
			u.result.Latest = last.ID
			u.expire(ctx, last)
			return u.result, u.Repo.SetCopied(ctx, u.copy(), last.ID)
		case slices.Contains(u.result.Copied, waiting[0]):
			return u.result, refuse("%s does not list backup %s after its upload; check the remote", u.Remote.Path, waiting[0])
		}
		switch err := u.backup(ctx, waiting[0], last); {
		case errors.As(err, new(unusableError)):
			skipped[waiting[0]] = err
			u.result.Notes = append(u.result.Notes, err.Error())
		case err != nil:
			return u.result, err
		default:
			u.result.Copied, u.NewChain = append(u.result.Copied, waiting[0]), false
		}
	}
}

// unusableError concerns one local backup, which must not hold up the later ones.
type unusableError struct{ error }

// observe returns the local backups, of which there is at least one, and the remote's last one that is no later.
func (u *Upload) observe(ctx context.Context) (ids []string, last Entry, err error) {
	if ids, err = u.Repo.IDs(ctx); len(ids) == 0 {
		return nil, last, cmp.Or(err, refuse("%s contains no backup", u.Repo.Path))
	}
	found, err := Find(ctx, u.Remote, Selection{UUID: u.UUID})
	if u.guest = (Guest{}); len(found) == 0 || err != nil {
		return ids, last, err
	}
	u.guest = found[0]
	s, err := u.Remote.Open(ctx)
	if err != nil {
		return nil, last, err
	}
	defer s.Close()
	for _, e := range slices.Backward(u.guest.Entries()) {
		if e.ID > ids[len(ids)-1] {
			continue
		}
		// Some remotes keep the start of an interrupted upload.
		if _, err := (&Reader{Session: s, Chain: e.Chain}).Manifest(ctx, e.ID); !errors.Is(err, backupdir.ErrDamaged) {
			return ids, e, err
		}
	}
	return ids, last, nil
}

// whyNewChain returns why a backup cannot be added to the chain of the remote's last one, or "".
func (u *Upload) whyNewChain(b backupdir.Backup, last Entry) string {
	c := last.Chain
	switch {
	case last.ID == "":
		return "the remote has no earlier backup"
	case u.NewChain:
		return "that was requested"
	case c.Damaged():
		return "the previous chain is damaged"
	case !slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Parent != "" }):
		return "it is a full backup"
	case slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Parent != "" && !slices.Contains(c.IDs, d.Parent) }):
		return "the remote lacks the backup that it is based on"
	case slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Blocks == "" }):
		return "it has the format of an earlier release"
	case len(c.IDs) >= longestChain:
		return fmt.Sprintf("the previous chain has %d backups", len(c.IDs))
	case b.Created.Sub(c.files[backupdir.ManifestName(c.IDs[0])][0].ModTime) >= time.Duration(u.ChainDays)*24*time.Hour:
		return fmt.Sprintf("the previous chain is %d days old", u.ChainDays)
	}
	for name := range c.files { // sums are uploaded first
		if strings.HasPrefix(name, b.ID) && strings.HasSuffix(name, ".sums") &&
			!slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return name == backupdir.SumsName(b.ID, d) }) {
			return "a prune has changed it since its upload began"
		}
	}
	return ""
}

// backup uploads one backup: as it is, or as the start of a chain.
func (u *Upload) backup(ctx context.Context, id string, last Entry) error {
	b, release, err := u.Repo.Steady(ctx, u.copy(), id)
	defer release()
	switch {
	case ctx.Err() != nil, api.KindOf(err) == api.KindUnknown:
		return cmp.Or(ctx.Err(), err)
	case err != nil:
		return unusableError{fmt.Errorf("backup %s was not copied: %w", id, err)}
	case b.UUID != u.UUID:
		return unusableError{fmt.Errorf("backup %s was not copied: it belongs to another guest", id)}
	}
	why, t := u.whyNewChain(b, last), transfer{Upload: u, manifest: b.Manifest, chain: last.Chain}
	defer t.close()
	if why == "" {
		release() // a prune keeps the increment itself
	}
	if err = t.prepare(ctx, b, why != ""); err == nil {
		err = t.send(ctx)
	}
	switch {
	case errors.Is(err, backupdir.ErrDamaged):
		return unusableError{fmt.Errorf("backup %s was not copied: %w", id, err)}
	case err != nil:
		return err
	case why != "":
		u.result.Notes = append(u.result.Notes, fmt.Sprintf("backup %s begins a chain because %s", id, why))
	}
	return u.Repo.SetCopied(ctx, u.copy(), id)
}
