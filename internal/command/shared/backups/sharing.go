package backups

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/peer/hosts"
)

// ErrUnshared means that two hosts have different directories at one path.
var ErrUnshared = errors.New("is not the same directory")

// Place is a directory of a policy that all hosts must share.
type Place struct {
	Dir   string `json:"dir"`
	Mount string `json:"mount,omitempty"` // that it must be on
	// OfRemote means that Dir contains a remote. The first upload creates it.
	OfRemote bool `json:"of_remote,omitempty"`
}

// RemotePlaces returns the directories that contain a policy's remote, if that is a path or wraps any.
func RemotePlaces(ctx context.Context, d deps.Deps, p api.BackupPolicy) (places []Place) {
	if p.CopyTo == "" {
		return nil
	}
	config, err := d.Remotes().Config()
	tolerate.Log(ctx, "read the rclone configuration", err) // each upload reports that
	for _, dir := range config.LocalPaths(p.CopyTo) {
		places = append(places, Place{Dir: dir, OfRemote: true})
	}
	return places
}

// callToken asks a host whether it sees a file that the caller has just created.
var callToken = api.PeerCall[token, sighting]{Path: "/v1/peer/backup/token", MaxBody: api.MaxSmallRequest}

type token struct {
	Place
	Name string `json:"name"`
}

type sighting struct {
	Seen    bool   `json:"seen"`
	Problem string `json:"problem,omitempty"` // why the host cannot use the directory
}

// Prove creates a file with a new name in the directory, has the other hosts look for it, and removes it. Unlike a lasting
// marker, that tells a share from a copy of it, and no cache of a client can know the answer.
//
// It returns the problems by host. One of api.KindBadRequest is certain; any other leaves the question open. If this host
// cannot create the file, no other is asked.
func (p Place) Prove(ctx context.Context, d deps.Deps) hosts.Missing {
	ctx = command.WithRoot(ctx, true) // only root sets a policy
	if p.OfRemote {
		p.Dir = existingPart(ctx, d, p.Dir)
	}
	q := token{Place: p, Name: ".virtlvm-probe-" + rand.Text()}
	file, err := q.create(ctx, d)
	if err != nil {
		return hosts.Missing{{Host: d.Host, Err: cannotUse(d.Host, p.Dir, err)}}
	}
	defer func() { tolerate.Log(ctx, "remove "+file.Path, d.Files.Remove(context.WithoutCancel(ctx), file)) }()

	return hosts.Tell(ctx, hosts.Others(ctx, d.Engine, d.Host), func(ctx context.Context, host string) error {
		answer, err := callToken.Do(ctx, d.Peers, host, q)
		switch {
		case err != nil:
			return api.WrapError(api.KindUnknown, err.Error(), err)
		case answer.Problem != "":
			return cannotUse(host, p.Dir, errors.New(answer.Problem))
		case !answer.Seen:
			return api.WrapError(api.KindBadRequest, fmt.Sprintf("%s %v on %s and %s", p.Dir, ErrUnshared, d.Host, host), ErrUnshared)
		}
		return nil
	})
}

func cannotUse(host, dir string, why error) error {
	if api.KindOf(why) == api.KindUnknown {
		return why
	}
	return api.WrapError(api.KindBadRequest, fmt.Sprintf("%s cannot use %s: %v", host, dir, why), why)
}

// existingPart returns a path, or the closest one above it that is not missing.
func existingPart(ctx context.Context, d deps.Deps, path string) string {
	for ; path != "/"; path = filepath.Dir(path) {
		if !inventory.IsGone(access(ctx, d, path)) {
			break
		}
	}
	return path
}

// access fails unless a path exists. It opens nothing, so the permissions of a file do not matter.
func access(ctx context.Context, d deps.Deps, path string) error {
	resolved, err := d.Files.Resolve(ctx, path)
	if err != nil {
		return err
	}
	_, err = d.Files.IsDirectory(ctx, resolved)
	return err
}

func (t token) path(ctx context.Context, d deps.Deps) (string, error) {
	dir, _, err := d.BackupRoots().BackupMount(ctx, t.Dir, t.Mount)
	return filepath.Join(dir, filepath.Base(t.Name)), err
}

func (t token) create(ctx context.Context, d deps.Deps) (hostfile.File, error) {
	path, err := t.path(ctx, d)
	if err != nil {
		return hostfile.File{}, err
	}
	return d.Files.CreateFile(ctx, hostfile.Target{Path: path}, nil)
}

// look fails only if the file system does not respond.
func (t token) look(ctx context.Context, d deps.Deps) (sighting, error) {
	path, err := t.path(ctx, d)
	if err != nil {
		return unusable(err)
	}
	err = access(ctx, d, path)
	if err != nil && !inventory.IsGone(err) {
		return unusable(err)
	}
	return sighting{Seen: err == nil}, nil
}

func unusable(why error) (sighting, error) {
	if api.KindOf(why) == api.KindUnknown {
		return sighting{}, why
	}
	return sighting{Problem: why.Error()}, nil
}
