package backupdir

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// mostHeld is the number of backups that a prune keeps beyond its rules while a remote does not take them.
const mostHeld = 10

const (
	copiedSuffix  = ".copied"
	copyingSuffix = ".copying"
)

// Copy is the off-site copy of a directory.
type Copy struct {
	Remote string `json:"remote"`
	// Since selects the first backup to upload: the last one before that time.
	Since time.Time `json:"since,omitzero"`
}

func (c Copy) tag() string { return fmt.Sprintf(".%.8x", sha256.Sum256([]byte(c.Remote))) }

// After returns the backups to upload, given the last one that the remote has, or "".
func (c Copy) After(ids []string, last string) []string {
	first := 0
	for i, id := range ids {
		if id <= last {
			first = i + 1
		} else if !TimeOf(id).After(c.Since) && last == "" {
			first = i
		}
	}
	return ids[first:]
}

// SetCopied records that a remote has a backup, so that a prune can merge it.
func (r Repo) SetCopied(ctx context.Context, c Copy, id string) error {
	_, err := r.create(ctx, id+c.tag()+copiedSuffix, nil, false)
	return err
}

// Copied returns the latest backup that a remote is known to have received, or "".
func (r Repo) Copied(ctx context.Context, c Copy) (string, error) {
	names, err := r.files(ctx)
	return c.last(names, copiedSuffix), err
}

// last returns the latest backup that has one of the copy's files, or "".
func (c Copy) last(names []string, suffix string) string {
	for _, name := range slices.Backward(names) {
		if id, ok := strings.CutSuffix(name, c.tag()+suffix); ok {
			return id
		}
	}
	return ""
}

// LockCopy waits for other uploads to a remote, from any host.
func (r Repo) LockCopy(ctx context.Context, c Copy) (unlock func(), err error) {
	if unlock, err = r.lockFile(ctx, c.tag()+lockName, true); err != nil {
		return nil, err
	}
	names, err := r.files(ctx)
	for _, name := range names {
		if strings.HasSuffix(name, c.tag()+copyingSuffix) { // its upload was killed
			err = errors.Join(err, r.remove(ctx, name))
		}
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// Steady asks prunes to leave a backup and its chains as they are, without making them wait. The caller has the LockCopy.
func (r Repo) Steady(ctx context.Context, c Copy, id string) (b Backup, release func(), err error) {
	unlock, err := r.Share(ctx)
	if err != nil {
		return b, func() {}, err
	}
	defer unlock()
	name := id + c.tag() + copyingSuffix
	release = func() { r.removeMark(context.WithoutCancel(ctx), name) }
	if _, err = r.create(ctx, name, nil, false); err == nil {
		b, err = r.Checker(Headers).Open(ctx, id)
	}
	return b, release, err
}

// holdForCopy keeps the backups that wait for their upload unmerged, as long as the directory has room for them.
func (s *selection) holdForCopy(ctx context.Context, c Copy) error {
	names, err := s.checker.listing.get("", func() ([]string, error) { return s.checker.repo.files(ctx) })
	if err != nil {
		return err
	}
	copied, copying := c.last(names, copiedSuffix), c.last(names, copyingSuffix)
	var ids []string
	for _, b := range s.all {
		ids = append(ids, b.ID)
	}
	waiting, held := c.After(ids, copied), map[string]bool{}
	var need int64 // for what a prune could free, and for one more backup
	for _, b := range s.all {
		if !slices.Contains(waiting, b.ID) {
			continue
		}
		held[b.ID] = true
		for _, d := range b.Disks {
			if held[d.Parent] = true; b.ID != waiting[0] {
				need += d.Size
			}
			if b.ID == ids[len(ids)-1] {
				need += d.Size
			}
		}
	}
	maps.DeleteFunc(held, func(id string, _ bool) bool { return id == "" || s.stays[id] != "" })
	_, noRoom := s.checker.repo.FS.Plan(ctx, s.checker.repo.path(c.tag()+tempSuffix), need, false)
	if noRoom != nil && len(held) > 0 || len(held) > mostHeld && copying == "" {
		s.notes = append(s.notes, "backups were removed before their upload to "+c.Remote+", because it is too far behind")
		return nil
	}
	why := "it is needed for an upload to " + c.Remote
	s.spare(ctx, why, func(b Backup) bool { return held[b.ID] })
	if noRoom == nil && slices.Contains(ids, copying) {
		s.freeze(ctx, copying, why)
	}
	return nil
}
