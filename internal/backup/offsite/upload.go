package offsite

import (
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
	// Since selects the first backup to upload if the remote has none from this cluster: the last one before that time.
	Since time.Time `json:"since"`
	// ChainDays is the age of a chain from which the next backup begins a new one.
	ChainDays int `json:"chain_days"`
	// NewChain makes the next upload begin a chain, even if the remote has the latest backup.
	NewChain bool `json:"new_chain,omitempty"`
	// Keep has the rules of the policies whose backups are copied. Without any, no chain expires.
	Keep []backupdir.Rules `json:"keep,omitempty"`
	// Copying names the policies that copy to the remote. What any other policy has left there before Since never expires.
	Copying []string `json:"copying,omitempty"`
	// Disks contains the targets and sources of the guest's disks, each of which keeps its last intact backup. If it is nil,
	// they are unknown, and all do.
	Disks []string `json:"disks"`
	Identity
	// Copied lists backups that the policies of this cluster have uploaded.
	Copied []string `json:"copied,omitempty"`
	// Recovered means that a restore has brought the guest here, so its backup directory may be that of another cluster.
	Recovered bool `json:"recovered,omitempty"`
}

// Upload copies the backups that a remote lacks. It derives all from the two listings, so any host can continue it. It never
// holds the directory's lock while it transfers data.
//
// Steps:
//  1. Wait for other uploads from the directory to the remote, and confirm the identity of the remote.
//  2. List both sides. Adopt the chains without an owner, and mark the damage that the listing shows.
//  3. Take the oldest backup that is waiting. It extends the last chain or begins a new one, for which an increment is flattened.
//  4. Send the parts that the remote lacks: the sums and the image of each disk, the attachments, and last the manifest.
//  5. Flush the remote, and record in the directory that the backup is copied, which allows a prune to merge it. Continue with
//     step 2, whose listing must show the backup, until none is waiting.
//  6. Repeat step 5 for the remote's latest backup, which an earlier upload may have sent. Expire chains as expire.go describes.
//
// Commit point: for each backup, the write of its manifest. Only a backup with a manifest is listed.
//
// After a crash: before the commit point, the remote has some files of the backup, and perhaps the start of its manifest. The
// next upload, on any host, keeps the complete parts and sends the rest. If a prune has changed the backup meanwhile, it
// begins another chain instead. After the commit point, the next upload finds the backup in the listing and goes on from it.
type Upload struct {
	Settings
	Repo backupdir.Repo
	To   Remote
	// Flatten writes a full image with the content of an uncompressed chain. The same content must always give the same bytes,
	// as it does with diskbackup.Job.Flatten.
	Flatten  func(context.Context, backupdir.Source, qcow2.Output) error
	Progress io.Writer

	local   []string // the IDs in Repo, oldest first
	guest   Guest
	own     backupdir.Catalog // the backups in this cluster's chains
	skipped map[string]error  // the local backups that are unusable
	result  api.BackupCopyResult
}

// copy identifies this off-site copy to the backup directory.
func (u *Upload) copy() backupdir.Copy { return backupdir.Copy{Remote: u.Remote.Path, Since: u.Since} }

// Run uploads until the remote has the latest backup, and then removes expired chains. With an error, the result has what was
// done until then.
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
	if err != nil {
		return u.result, err
	}

	if others := u.guest.foreign(u.Cluster); len(others) > 0 {
		u.note("chains of another cluster, which do not expire: %d (see 'virtlvm backup remote accept --take-over')", len(others))
	}
	return u.result, nil
}

func (u *Upload) note(format string, args ...any) {
	u.result.Notes = append(u.result.Notes, fmt.Sprintf(format, args...))
}

// complete performs the steps from the first listing to the expiry.
func (u *Upload) complete(ctx context.Context) error {
	last, err := u.catchUp(ctx)
	if err != nil {
		return err
	}
	u.reportVanished(ctx)

	if err := u.recordCopied(ctx, last.ID); err != nil {
		return err
	}
	u.result.Latest = last.ID

	return u.expire(ctx, last)
}

// catchUp uploads until the remote lists all files of the latest backup, and returns that. It fails if that backup is unusable.
func (u *Upload) catchUp(ctx context.Context) (backupdir.Entry, error) {
	sent := map[string]bool{}
	for {
		last, err := u.observe(ctx)
		if err != nil {
			return backupdir.Entry{}, err
		}
		if last.Unknown() && !u.NewChain {
			return backupdir.Entry{}, refuse("%v; if the file stays unreadable, run 'virtlvm backup copy --new-chain'", last.Problem)
		}

		id, found := u.nextBackup(last)
		if !found {
			return last, u.skipped[u.latestLocal()]
		}
		if sent[id] {
			return backupdir.Entry{}, refuse("%s does not have all of backup %s after its upload; check the remote", u.Remote.Path, id)
		}

		err = u.backup(ctx, id, last)
		if errors.As(err, new(unusableError)) {
			u.skipped[id] = err
			u.note("%v", err)
			continue
		}
		if err != nil {
			return backupdir.Entry{}, err
		}
		sent[id] = true
		u.result.Copied = append(u.result.Copied, id)
		u.NewChain = false
	}
}

// nextBackup returns the oldest local backup that must be uploaded and was not skipped. last is the remote's last backup.
func (u *Upload) nextBackup(last backupdir.Entry) (id string, found bool) {
	waiting := u.copy().After(u.local, last.ID)
	mustBeReplaced := last.Problem != nil || u.NewChain
	if last.ID == u.latestLocal() && mustBeReplaced {
		waiting = []string{last.ID}
	}

	for _, id := range waiting {
		if u.skipped[id] == nil {
			return id, true
		}
	}
	return "", false
}

// unusableError concerns one local backup, which must not hold up the later ones.
type unusableError struct{ error }

// final reports whether this cluster has uploaded no backup after one.
func (u *Upload) final(entry backupdir.Entry) bool { return u.own[len(u.own)-1].ID == entry.ID }

// whyNewChain returns why a backup cannot be added to the chain of the remote's last one, or "".
func (u *Upload) whyNewChain(backup backupdir.Backup, last backupdir.Entry) string {
	chain := u.guest.Chain(last)
	members := u.own.Where(func(entry backupdir.Entry) bool { return entry.Dir == chain.Dir && entry.Problem == nil })
	maxAge := time.Duration(u.ChainDays) * 24 * time.Hour

	isIncrement := func(disk backupdir.Disk) bool { return disk.Parent != "" }
	lacksParent := func(disk backupdir.Disk) bool { return isIncrement(disk) && !members.Has(disk.Parent) }
	lacksSums := func(disk backupdir.Disk) bool { return disk.Blocks == "" }

	switch {
	case last.ID == "":
		return "the remote has no earlier backup from this cluster"
	case u.NewChain:
		return "that was requested"
	case chain.ended() || last.Problem != nil:
		return "the previous chain is damaged"
	case !u.final(last):
		return "the remote has later backups than the directory"
	case !slices.ContainsFunc(backup.Disks, isIncrement):
		return "it is a full backup"
	case slices.ContainsFunc(backup.Disks, lacksParent):
		return "the remote lacks the backup that it is based on"
	case slices.ContainsFunc(backup.Disks, lacksSums):
		return "it has the format of an earlier release"
	case len(chain.IDs) >= longestChain:
		return fmt.Sprintf("the previous chain has %d backups", len(chain.IDs))
	case backup.Created.Sub(members[0].Created).Abs() >= maxAge:
		return fmt.Sprintf("the previous chain is %d days old", u.ChainDays)
	case chain.hasOtherContentOf(backup):
		return "a prune has changed it since its upload began"
	}
	return ""
}

// hasOtherContentOf reports whether an interrupted upload has left files of a backup whose content has changed since. The sums
// show that, because they are uploaded first, and their name depends on the content.
func (c Chain) hasOtherContentOf(backup backupdir.Backup) bool {
	var currentSums []string
	for _, disk := range backup.Disks {
		currentSums = append(currentSums, backupdir.SumsName(backup.ID, disk))
	}

	for name := range c.files {
		isSums := strings.HasPrefix(name, backup.ID) && strings.HasSuffix(name, ".sums")
		if isSums && !slices.Contains(currentSums, name) {
			return true
		}
	}
	return false
}

// backup uploads one backup: as it is, or as the start of a chain. If the local backup is at fault, the error is an
// unusableError.
func (u *Upload) backup(ctx context.Context, id string, last backupdir.Entry) error {
	backup, release, err := u.Repo.Steady(ctx, u.copy(), id)
	defer release()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if api.KindOf(err) == api.KindUnknown {
		return err
	}
	if err != nil {
		return unusableError{fmt.Errorf("backup %s was not copied: %w", id, err)}
	}
	if backup.UUID != u.UUID {
		return unusableError{fmt.Errorf("backup %s was not copied: it belongs to another guest", id)}
	}

	reason := u.whyNewChain(backup, last)
	beginsChain := reason != ""
	if !beginsChain {
		release() // a prune keeps the increment itself
	}

	sending := transfer{Upload: u, manifest: backup.Manifest, chain: u.guest.Chain(last)}
	defer sending.close()
	err = sending.run(ctx, backup, beginsChain)
	if errors.Is(err, backupdir.ErrDamaged) {
		return unusableError{fmt.Errorf("backup %s was not copied: %w", id, err)}
	}
	if err != nil {
		return err
	}

	if beginsChain {
		u.note("backup %s begins a chain because %s", id, reason)
	}
	return u.recordCopied(ctx, id)
}

// recordCopied lets a prune merge a backup. A remote on a file system of this host has it only in the page cache until the flush.
func (u *Upload) recordCopied(ctx context.Context, id string) error {
	if err := u.To.Flush(); err != nil {
		return err
	}
	return u.Repo.SetCopied(ctx, u.copy(), id)
}
