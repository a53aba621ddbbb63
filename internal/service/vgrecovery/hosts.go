package vgrecovery

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgmeta"
)

var callMetadata = api.PeerCall[hostRequest, hostState]{
	Path: api.RoutePeerMetadata, MaxBody: api.MaxSmallRequest,
}

const (
	hostTimeout = 90 * time.Second // allows for a LUN that hangs
	maxCopy     = 128 << 20        // bytes; the size of virtlvm's metadata areas
)

type hostRequest struct {
	VG string `json:"vg"`
}

// hostState is what a host knows about a VG name.
type hostState struct {
	name string

	// Backup and Archive are those of vgmeta.Files.
	Backup     *file           `json:"backup,omitempty"`
	Archive    *file           `json:"archive,omitempty"`
	BackupsOff bool            `json:"backups_off,omitempty"`
	Active     []vgmeta.Active `json:"active,omitempty"`
	Guests     []string        `json:"guests,omitempty"`      // that hold volumes
	PVs        []string        `json:"pvs,omitempty"`         // UUIDs of those that it sees in any VG
	Joined     bool            `json:"joined,omitempty"`      // it is in the lockspace
	GlobalLock string          `json:"global_lock,omitempty"` // another VG in which it takes LVM's global lock
	// unreadable describes the files that cannot be parsed.
	unreadable []string
}

type file struct {
	Path    string `json:"path"`
	Content []byte `json:"content"` // compressed with gzip, to fit a peer's answer
}

// PeerRoute serves the requests of other hosts.
func (s Service) PeerRoute() api.PeerRoute {
	return callMetadata.Handle(func(ctx context.Context, _ string, q hostRequest) (hostState, error) {
		if err := lvm.CheckVG(q.VG); err != nil {
			return hostState{}, err
		}
		return s.observe(ctx, q.VG)
	})
}

func (s Service) observe(ctx context.Context, vg string) (hostState, error) {
	files, enabled, err := s.metadata().Files(ctx)
	if err != nil {
		return hostState{}, err
	}
	state := hostState{BackupsOff: !enabled, Guests: s.Guests(vg)}
	if path := files[vg].Backup; path != "" {
		if state.Backup, err = pack(path); err != nil {
			return hostState{}, err
		}
	}
	if path := files[vg].Archive; path != "" {
		if state.Archive, err = pack(path); err != nil {
			return hostState{}, err
		}
	}
	if state.Active, err = s.metadata().Active(ctx, vg); err != nil {
		return hostState{}, err
	}

	lockspaces, down, err := s.Lockspaces(ctx)
	if err != nil && !down {
		return hostState{}, err
	}
	for _, l := range lockspaces {
		if l.VG == vg {
			state.Joined = !l.Killed
		} else if l.GlobalLock {
			state.GlobalLock = l.VG
		}
	}

	labels, err := s.metadata().Labels(ctx)
	tolerate.Log(ctx, "list the physical volumes", err) // a host without working LUNs still has its files
	for _, l := range labels {
		if l.VGUUID != "" {
			state.PVs = append(state.PVs, l.PV)
		}
	}
	return state, nil
}

func pack(path string) (*file, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read a copy of the metadata: %w", err)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err = w.Write(text)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return &file{Path: path, Content: packed.Bytes()}, nil
}

func (f *file) parse() (*vgmeta.Metadata, error) {
	r, err := gzip.NewReader(bytes.NewReader(f.Content))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(r, maxCopy))
	if err != nil {
		return nil, err
	}
	return vgmeta.Parse(string(text))
}

// askHosts collects the states and files of all hosts.
func (v *survey) askHosts(ctx context.Context) error {
	group := hosts.Group{Self: v.Host, Names: slices.Concat([]string{v.Host}, v.Others(ctx))}
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	observe := func(ctx context.Context, _ string, q hostRequest) (hostState, error) { return v.observe(ctx, q.VG) }
	answers, missing := hosts.Ask(ctx, group, v.Peers, callMetadata, observe, hostRequest{VG: v.request.VG})
	if err := missing.Of(v.Host); err != nil {
		return err
	}

	v.silent = missing
	for _, answer := range answers {
		state := answer.Value
		state.name = answer.Host
		v.addFile(&state, state.Backup, backupFile)
		v.addFile(&state, state.Archive, archiveFile)
		v.hosts = append(v.hosts, state)
	}
	if v.given != nil {
		v.copies = append(v.copies, version{v.given, v.Host, "--file", givenFile})
	}
	return nil
}

func (v *survey) addFile(host *hostState, f *file, from origin) {
	if f == nil {
		return
	}
	m, err := f.parse()
	if err != nil {
		host.unreadable = append(host.unreadable, fmt.Sprintf("%s on %s is unreadable: %v", f.Path, host.name, err))
		return
	}
	v.copies = append(v.copies, version{m, host.name, f.Path, from})
}

// activeOn returns the active volumes of the VG that is being recovered.
func (v *survey) activeOn(host hostState) []vgmeta.Active {
	return slices.DeleteFunc(slices.Clone(host.Active), func(a vgmeta.Active) bool { return a.VG != vgmeta.Compact(v.result.UUID) })
}
