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
	// Keep has the rules of the policies whose backups are copied. Without any, no chain expires.
	Keep []backupdir.Rules `json:"keep,omitempty"`
	// Disks is that of backupdir.Retention.
	Disks []string `json:"disks"`
	Identity
	// Copied lists backups that the policies of this cluster have uploaded.
	Copied []string `json:"copied,omitempty"`
	// Recovered means that a restore has brought the guest here, so its backup directory may be that of another cluster.
	Recovered bool `json:"recovered,omitempty"`
}

// Upload copies the backups that a remote lacks. It derives all from the two listings, so any host can continue it. It never
// holds the directory's lock while it transfers data.
type Upload struct {
	Settings
	Repo backupdir.Repo
	To   Remote
	// Flatten is diskbackup.Job.Flatten.
	Flatten  func(context.Context, backupdir.Source, qcow2.Output) error
	Progress io.Writer

	local   []string // the IDs in Repo
	guest   Guest
	own     backupdir.Catalog // the backups in this cluster's chains
	skipped map[string]error  // the local backups that are unusable
	result  api.BackupCopyResult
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
	qemuimg.Announce(u.Progress, "listing the remote", 0)
	if err := u.To.confirm(ctx, u.Identity); err != nil {
		return u.result, err
	}
	u.skipped = map[string]error{}
	err = u.complete(ctx)
	if errors.Is(err, errSuccessorDamaged) { // it is marked now, and gets replaced
		err = u.complete(ctx)
	}
	if others := u.guest.foreign(u.Cluster); err == nil && len(others) > 0 {
		u.note("chains of another cluster, which do not expire: %d (see 'virtlvm backup remote accept --take-over')", len(others))
	}
	return u.result, err
}

func (u *Upload) note(format string, args ...any) {
	u.result.Notes = append(u.result.Notes, fmt.Sprintf(format, args...))
}

func (u *Upload) complete(ctx context.Context) error {
	last, err := u.catchUp(ctx)
	if err != nil {
		return err
	}
	u.reportVanished(ctx)
	if err := u.To.Flush(); err != nil {
		return err
	}
	if err := u.Repo.SetCopied(ctx, u.copy(), last.ID); err != nil {
		return err
	}
	u.result.Latest = last.ID
	return u.expire(ctx, last)
}

// catchUp uploads until the remote lists all files of the latest backup, and returns that.
func (u *Upload) catchUp(ctx context.Context) (backupdir.Entry, error) {
	for sent := map[string]bool{}; ; {
		last, err := u.observe(ctx)
		if err != nil {
			return last, err
		}
		if last.Unknown() && !u.NewChain {
			return last, refuse("%v; if the file stays unreadable, run 'virtlvm backup copy --new-chain'", last.Problem)
		}
		latest := u.local[len(u.local)-1]
		waiting := slices.Clone(u.copy().After(u.local, last.ID))
		if last.ID == latest && (last.Problem != nil || u.NewChain) {
			waiting = []string{latest}
		}
		waiting = slices.DeleteFunc(waiting, func(id string) bool { return u.skipped[id] != nil })
		if len(waiting) == 0 {
			return last, u.skipped[latest]
		}
		id := waiting[0]
		if sent[id] {
			return last, refuse("%s does not have all of backup %s after its upload; check the remote", u.Remote.Path, id)
		}
		switch err := u.backup(ctx, id, last); {
		case errors.As(err, new(unusableError)):
			u.skipped[id] = err
			u.note("%v", err)
		case err != nil:
			return last, err
		default:
			sent[id] = true
			u.result.Copied = append(u.result.Copied, id)
			u.NewChain = false
		}
	}
}

// unusableError concerns one local backup, which must not hold up the later ones.
type unusableError struct{ error }

// final reports whether this cluster has uploaded no backup after one.
func (u *Upload) final(e backupdir.Entry) bool { return u.own[len(u.own)-1].ID == e.ID }

// whyNewChain returns why a backup cannot be added to the chain of the remote's last one, or "".
func (u *Upload) whyNewChain(b backupdir.Backup, last backupdir.Entry) string {
	c := u.guest.Chain(last)
	members := u.own.Where(func(e backupdir.Entry) bool { return e.Dir == c.Dir && e.Problem == nil })
	switch {
	case last.ID == "":
		return "the remote has no earlier backup from this cluster"
	case u.NewChain:
		return "that was requested"
	case c.ended() || last.Problem != nil:
		return "the previous chain is damaged"
	case !u.final(last):
		return "the remote has later backups than the directory"
	case !slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Parent != "" }):
		return "it is a full backup"
	case slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Parent != "" && !members.Has(d.Parent) }):
		return "the remote lacks the backup that it is based on"
	case slices.ContainsFunc(b.Disks, func(d backupdir.Disk) bool { return d.Blocks == "" }):
		return "it has the format of an earlier release"
	case len(c.IDs) >= longestChain:
		return fmt.Sprintf("the previous chain has %d backups", len(c.IDs))
	case b.Created.Sub(members[0].Created).Abs() >= time.Duration(u.ChainDays)*24*time.Hour:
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
func (u *Upload) backup(ctx context.Context, id string, last backupdir.Entry) error {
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
	why, t := u.whyNewChain(b, last), transfer{Upload: u, manifest: b.Manifest, chain: u.guest.Chain(last)}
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
		u.note("backup %s begins a chain because %s", id, why)
	}
	return u.Repo.SetCopied(ctx, u.copy(), id)
}
