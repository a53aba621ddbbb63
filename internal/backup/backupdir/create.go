package backupdir

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/gueststate"
)

// MaxDepth is the largest number of images in a chain. libvirt allows 200, and a guest must be able to start from it.
const MaxDepth = 192

// Next returns the ID for a new backup, which sorts last even if the hosts' clocks differ.
func (r Repo) Next(ctx context.Context, now time.Time) (string, error) {
	ids, err := r.IDs(ctx)
	if len(ids) > 0 {
		if at := TimeOf(ids[len(ids)-1]); now.Before(at.Add(time.Second)) {
			now = at.Add(time.Second)
		}
	}
	var unique [3]byte
	rand.Read(unique[:]) // never fails
	return fmt.Sprintf("%s-%x", now.UTC().Format(idTime), unique), err
}

// Parent returns the latest backup if increments can be based on it, and otherwise the reason. It is meant for jobs.
func (r Repo) Parent(ctx context.Context, uuid string) (parent *Backup, why string, _ error) {
	unlock, err := r.Share(ctx)
	if err != nil {
		return nil, "", err
	}
	defer unlock()
	ids, err := r.IDs(ctx)
	if len(ids) == 0 {
		return nil, "there is no earlier backup", err
	}
	b, err := r.Checker(Headers).Open(ctx, ids[len(ids)-1])
	if err == nil && b.UUID != uuid {
		return nil, "the previous backup is of a different guest with the same name", nil
	}
	if err == nil {
		err = r.verifyModified(ctx, b)
	}
	switch {
	case ctx.Err() != nil, api.KindOf(err) == api.KindUnknown: // a timeout must not end the chain
		return nil, "", cmp.Or(ctx.Err(), err)
	case err != nil:
		return nil, fmt.Sprintf("the previous backup is unusable: %v", err), nil
	}
	return &b, "", nil
}

// Begin creates the directory, stores the guest's definition and state, and adds them to the manifest.
func (r Repo) Begin(ctx context.Context, m *Manifest, definition []byte, state gueststate.Bundle) error {
	if err := r.FS.Mkdir(ctx, r.Path); err != nil {
		return err
	}
	if name := filepath.Base(r.Path); name != GuestDir(m.Guest) {
		m.Directory = name
	}
	m.Definition, m.State = checksumOf(definition), map[string]State{}
	for location, item := range state {
		if !item.Exists() {
			continue
		}
		m.State[location] = State{Checksum: checksumOf(item.Archive), Digest: item.Digest}
		if _, err := r.create(ctx, stateName(m.ID, location), item.Archive, false); err != nil {
			return err
		}
	}
	_, err := r.create(ctx, DefinitionName(m.ID), definition, false)
	return err
}

// create writes a file in place of that of an earlier attempt.
func (r Repo) create(ctx context.Context, name string, content []byte, forQEMU bool) (hostfile.File, error) {
	if idOf(name) == "" && name != indexName+tempSuffix {
		return hostfile.File{}, refuse("a backup cannot contain a file named %q", name)
	}
	if err := r.remove(ctx, name); err != nil {
		return hostfile.File{}, err
	}
	return r.FS.CreateFile(ctx, hostfile.Target{Path: r.path(name), ForQEMU: forQEMU}, content)
}

func (r Repo) remove(ctx context.Context, name string) error {
	return r.FS.Remove(ctx, hostfile.File{Path: r.path(name)})
}

// Image returns the image of a disk for writing.
func (r Repo) Image(id, target string) hostfile.File {
	return hostfile.File{Path: r.path(ImageName(id, target))}
}

// Commit checks the files of a backup, and then writes its manifest.
func (r Repo) Commit(ctx context.Context, m Manifest) error {
	if err := m.validate(); err != nil {
		return fmt.Errorf("cannot complete backup %s: %w", m.ID, err)
	}
	unlock, err := r.Share(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := r.Load(ctx, m.ID); !notFound(err) {
		return err
	}
	chains, problems := r.Checker(Headers).chains(ctx, m)
	if err := cmp.Or(append(problems, r.Checker(Contents).attachments(ctx, m)...)...); err != nil {
		return err
	}
	if slices.ContainsFunc(chains, Chain.HasCompressed) {
		m.Version = Version
		if err := r.raiseVersions(ctx, chains); err != nil {
			return err
		}
	}
	if err := r.store(ctx, m); err != nil {
		return err
	}
	tolerate.Warn(ctx, "record the list of backups", r.renewIndex(ctx))
	return nil
}

// raiseVersions keeps earlier releases from merging or removing the parents of a backup that they cannot read.
func (r Repo) raiseVersions(ctx context.Context, chains []Chain) error {
	for _, chain := range chains {
		for _, l := range chain.Images[1:] {
			parent, err := r.loadAny(ctx, l.ID)
			if err != nil {
				return err
			}
			if parent.Version == Version {
				continue
			}
			parent.Version = Version
			if err := r.store(ctx, parent); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r Repo) store(ctx context.Context, m Manifest) error {
	data, err := m.Encode()
	if err != nil {
		return err
	}
	return r.replace(ctx, m.fileName(), data)
}

// replace writes a file atomically and durably.
func (r Repo) replace(ctx context.Context, name string, data []byte) error {
	f, err := r.create(ctx, name+tempSuffix, data, false)
	if err == nil {
		err = r.verifyFile(ctx, f, checksumOf(data))
	}
	if err != nil {
		return err
	}
	return r.FS.Replace(ctx, f.Path, r.path(name))
}

// Abort removes the files of a backup, unless it was committed.
func (r Repo) Abort(ctx context.Context, id string) error {
	if _, err := r.stat(ctx, id+manifestSuffix); !notFound(err) {
		return err
	}
	names, err := r.files(ctx)
	for _, name := range names {
		if idOf(name) == id {
			err = errors.Join(err, r.remove(ctx, name))
		}
	}
	return err
}
