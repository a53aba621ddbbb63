// Package backupdir stores the backups of a guest in a directory, as docs/development/formats.md specifies. A backup
// exists once its manifest does. The directory is untrusted: no name in a manifest or image header is opened.
package backupdir

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/gueststate"
)

// Limits of the files that are read into memory, in bytes.
const (
	MaxManifest   = 1 << 20
	MaxAttachment = 256 << 20
)

// Repo is the directory with the backups of one guest.
type Repo struct {
	FS   *hostfile.FS
	Path string // without symbolic links
	// Salvage makes reads replace or leave out what is damaged, with warnings, instead of failing.
	Salvage bool
}

func refuse(format string, args ...any) error { return api.Errorf(api.KindBadRequest, format, args...) }

func notFound(err error) bool { return err != nil && api.KindOf(err) == api.KindNotFound }

func (r Repo) path(name string) string { return filepath.Join(r.Path, name) }

// stat returns an existing file for reading.
func (r Repo) stat(ctx context.Context, name string) (hostfile.File, error) {
	var f hostfile.File
	err := r.access(ctx, name, func() (err error) {
		f, err = r.FS.StatResolved(ctx, r.path(name))
		return err
	})
	switch {
	case notFound(err):
		return f, api.NewError(api.KindNotFound, r.path(name)+" is missing")
	case f.Device != 0:
		return f, refuse("%s is not a regular file", f.Path)
	}
	f.Untrusted = true
	return f, err
}

func (r Repo) read(ctx context.Context, name string, limit int64) ([]byte, error) {
	f, err := r.stat(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.readStart(ctx, f, limit)
}

// files returns the sorted names of the files of all backups, including incomplete ones. With an error it returns none,
// because any backup can be missing from a listing that broke off.
func (r Repo) files(ctx context.Context) ([]string, error) {
	entries, err := r.FS.List(ctx, r.Path)
	if notFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var names []string
	for _, e := range entries {
		if idOf(e.Name()) != "" {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// IDs lists the backups, oldest first. With an error it returns none.
func (r Repo) IDs(ctx context.Context) ([]string, error) {
	names, err := r.files(ctx)
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, manifestSuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// Load reads a manifest. The error has api.KindNotFound if the backup does not exist.
func (r Repo) Load(ctx context.Context, id string) (Manifest, error) {
	if r.Salvage {
		return r.strict().salvageManifest(ctx, id)
	}
	return r.load(ctx, id, manifestSuffix)
}

// loadAny also finds a retired backup.
func (r Repo) loadAny(ctx context.Context, id string) (Manifest, error) {
	m, missing := r.Load(ctx, id)
	if notFound(missing) {
		if m, err := r.load(ctx, id, retiredSuffix); !notFound(err) {
			return m, err
		}
	}
	return m, missing
}

func (r Repo) load(ctx context.Context, id, suffix string) (Manifest, error) {
	if !validID(id) {
		return Manifest{}, refuse("invalid backup ID %q; see 'virtlvm backup list'", id)
	}
	data, err := r.read(ctx, id+suffix, MaxManifest)
	if err != nil {
		return Manifest{}, err
	}
	m, err := Decode(id, data)
	if err == nil {
		m.retired = suffix == retiredSuffix
		err = r.resolveMerges(ctx, m)
	}
	if api.KindOf(err) == api.KindUnknown {
		return Manifest{}, err
	} else if err != nil {
		return Manifest{}, api.WrapError(api.KindBadRequest, fmt.Sprintf("cannot use %s: %v", r.path(id+suffix), err), err)
	}
	return m, nil
}

// resolveMerges determines which image a disk has after an interrupted merge.
func (r Repo) resolveMerges(ctx context.Context, m Manifest) error {
	for i, d := range m.Disks {
		if d.Merged == (Merged{}) {
			continue
		}
		image, err := r.inspect(ctx, ImageName(m.ID, d.Target))
		if m.retired && notFound(err) { // nothing has needed it
			continue
		}
		if err != nil {
			return err
		}
		if m.Disks[i].Merged = (Merged{}); image.Header.Backing != ImageName(d.Parent, d.Target) {
			m.Disks[i] = d.afterMerge()
		}
	}
	return m.validate()
}

// Scheduled returns the backup of a policy's run, if that is the policy's latest one.
func (r Repo) Scheduled(ctx context.Context, policy string, due time.Time) (_ Manifest, found bool, _ error) {
	ids, err := r.IDs(ctx)
	if err != nil {
		return Manifest{}, false, err
	}

	for _, id := range slices.Backward(ids) {
		if m, err := r.Load(ctx, id); m.Policy == policy || api.KindOf(err) == api.KindUnknown {
			return m, m.Due.Equal(due), err
		}
	}
	return Manifest{}, false, nil
}

// ReadAttachments returns the verified files of a backup other than images, by name.
func (r Repo) ReadAttachments(ctx context.Context, m Manifest) (content map[string][]byte, err error) {
	content = map[string][]byte{}
	for name, want := range m.Attachments() {
		if content[name], err = r.read(ctx, name, MaxAttachment); err != nil {
			return nil, err
		}
		if checksumOf(content[name]) != want {
			return nil, r.mark(ctx, name, mismatch(r.path(name)))
		}
	}
	return content, nil
}

// Definition returns the verified definition of a backup. Unlike Guest, it ignores the state, and marks no damage.
func (r Repo) Definition(ctx context.Context, id string) ([]byte, error) {
	m, err := r.Load(ctx, id)
	if err != nil {
		return nil, err
	}
	definition, _, err := r.firstIntact(ctx, []Manifest{m}, DefinitionName)
	return definition, err
}

// Guest returns the verified definition and state of a backup.
func (r Repo) Guest(ctx context.Context, m Manifest) (definition []byte, state gueststate.Bundle, err error) {
	if r.Salvage {
		return r.strict().salvageGuest(ctx, m)
	}
	content, err := r.ReadAttachments(ctx, m)
	if err != nil {
		return nil, nil, err
	}
	state = gueststate.Bundle{}
	for location, s := range m.State {
		state[location] = gueststate.Item{Archive: content[stateName(m.ID, location)], Digest: s.Digest}
	}
	return content[DefinitionName(m.ID)], state, nil
}

// View describes a backup for the API.
func (r Repo) View(m Manifest) api.Backup { return m.View(r.Path) }

// View describes a backup in a directory, which may be remote.
func (m Manifest) View(dir string) api.Backup {
	b := api.Backup{ID: m.ID, Guest: m.Guest, UUID: m.UUID, Created: m.Created, Host: m.Host, Type: api.BackupFull, Policy: m.Policy, Excluded: m.Excluded}
	b.Omitted, b.Running = m.Lacks(), m.Running
	b.OperatorPolicy = m.OperatorPolicy
	for _, d := range m.Disks {
		if b.Size += d.Size; d.Parent != "" {
			b.Type = api.BackupIncremental
		}
		b.Disks = append(b.Disks, api.BackupDisk{
			Target: d.Target, File: filepath.Join(dir, ImageName(m.ID, d.Target)), Size: d.Size, VirtualSize: d.VirtualSize,
			Parent: d.Parent, Reason: d.Reason, Encrypted: d.Encrypted(), Compared: d.Compared(), Missed: d.Comparison.Missed,
			Compressed: d.Compressed(),
		})
	}
	if len(m.Disks) == 0 {
		b.Problem = "it contains no disk"
	}
	return b
}

// lock waits for the directory's lock. Only Prune takes it exclusively.
func (r Repo) lock(ctx context.Context, exclusive bool) (unlock func(), err error) {
	return r.lockFile(ctx, lockName, exclusive)
}

func (r Repo) lockFile(ctx context.Context, name string, exclusive bool) (unlock func(), err error) {
	_, uncreated := r.FS.CreateFile(ctx, hostfile.Target{Path: r.path(name)}, nil) // it usually exists
	f, err := r.stat(ctx, name)
	if notFound(err) && uncreated != nil {
		return nil, uncreated
	}
	if err != nil {
		return nil, err
	}
	return r.FS.Lock(ctx, f, exclusive)
}

// Share waits for Prune and excludes it. It continues without the lock only where Prune cannot get that either: on a file
// system without locks, and if the lock's file cannot be created, as on read-only media.
func (r Repo) Share(ctx context.Context) (release func(), _ error) {
	unlock, err := r.lock(ctx, false)
	if err == nil || api.KindOf(err) == api.KindUnknown {
		return unlock, err
	}
	unsupported := errors.Is(err, syscall.ENOLCK) || errors.Is(err, errors.ErrUnsupported)
	if _, absent := r.stat(ctx, lockName); unsupported || notFound(absent) {
		return func() {}, nil
	}
	return nil, err
}
