// Package vgread reads the committed metadata of VGs from their PVs, without running LVM and without a lock. It never writes.
package vgread

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// Version identifies one committed state of a VG, together with the devices on which this host finds its PVs.
// It is empty if the headers identify none, as when a PV is missing or unreadable, or the metadata areas differ.
type Version string

// Metadata is one version of a VG, as lvs and vgs would report it. It is immutable.
type Metadata struct {
	Version Version
	VG      lvm.VG
	Volumes []model.Volume // the visible ones, sorted by name
	// Sequence is vg_seqno.
	Sequence int64
	// DataStarts has pe_start of each PV in bytes, by device.
	DataStarts map[string]int64
}

// ErrUnusual is in the chain of an error if only LVM can list this version of a VG.
var ErrUnusual = errors.New("only LVM can read this metadata")

// ErrBusy is in the chain of an error if a program was changing the VG during all attempts.
var ErrBusy = errors.New("a change is in progress")

// ReadAt reads from a device, bypassing the page cache. device is the name that LVM reports, such as /dev/sdb.
type ReadAt func(ctx context.Context, device string, offset, length int64) ([]byte, error)

// Deps lists the dependencies of a Reader.
type Deps struct {
	LVM    *lvm.LVM
	Root   string // the prefix of all paths
	ReadAt ReadAt
	Uptime func() time.Duration
}

// Reader reads the VGs of one host. It is safe for concurrent use. No call joins a read that began before it.
type Reader struct{ Deps }

// New returns a Reader.
func New(d Deps) *Reader { return &Reader{Deps: d} }

// Direct returns the ReadAt of a real host. root is the prefix of all paths.
func Direct(root string) ReadAt { return nil }

// Version reads the headers of every PV of a VG. It returns the empty version if they identify none, or if no such VG is known.
// It fails only if a read hangs, or ctx ends.
func (r *Reader) Version(ctx context.Context, vg string) (Version, error) { return "", nil }

// Versions is Version for all VGs that LVM sees on this host, by name, including one that another host has just created.
// It fails with ErrUnusual if it cannot tell which VGs exist.
func (r *Reader) Versions(ctx context.Context) (map[string]Version, error) { return nil, ErrUnusual }

// Read returns a version of a VG that was current during the call, and that no program was halfway through changing.
func (r *Reader) Read(ctx context.Context, vg string) (*Metadata, error) { return nil, ErrUnusual }

// Rebind makes the next call ask LVM again which devices it uses.
func (r *Reader) Rebind() {}
