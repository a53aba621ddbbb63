// Package config reads /etc/virtlvm/virtlvm.toml. Every key is optional; an unknown key
// or a bad value is refused with its file and line. Documented in virtlvm.toml(5).
package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/pelletier/go-toml/v2"

	"virtlvm/internal/disk/capacity"
)

// DefaultPath is the file that the daemon and `virtlvm config check` read by default.
const DefaultPath = "/etc/virtlvm/virtlvm.toml"

// maxSize is far above any sane configuration; it keeps a wrong path (a disk image, a
// device) from being read into memory.
const maxSize = 1 << 20

// Config is the whole configuration, complete with defaults.
type Config struct {
	Scope     Scope
	Hook      Hook
	LVM       LVM
	Boot      Boot
	Reconcile Reconcile
	Locks     Locks
	Journal   Journal
	Log       Log
	Peers     Peers
	Migration Migration
	Volumes   Volumes
	Thin      capacity.Policy
	Alarms    Alarms
	Metrics   Metrics
	Paths     Paths
	VGs       map[string]VG // sections [vg.NAME], by NAME

	// Overcommit is the memory that placement assigns to guests, as a multiple of a host's own. Only the cluster sets it.
	Overcommit float64
	// Set has the Settings of the cluster that the file sets. The values that are in effect come from Under.
	Set Values
}

// VG contains the settings of one volume group.
type VG struct {
	// UnsafeClaims manages a volume group without lvmlockd: its Members claim volumes among
	// themselves; see docs/how-to/manage-locks.md.
	UnsafeClaims bool
	Members      []string // sorted names of all hosts that can access it
}

// Claims are the members of each volume group with UnsafeClaims.
func (c *Config) Claims() map[string][]string {
	all := map[string][]string{}
	for name, vg := range c.VGs {
		if vg.UnsafeClaims {
			all[name] = vg.Members
		}
	}
	return all
}

// Scope selects the managed volume groups. The caller also requires lock type sanlock or dlm, or
// VG.UnsafeClaims.
type Scope struct {
	VolumeGroups []string // names; empty: every shared volume group
	Exclude      []string // names, never managed
}

// Includes reports whether the configuration lets virtlvm manage the volume group.
func (s Scope) Includes(vg string) bool {
	if slices.Contains(s.Exclude, vg) {
		return false
	}
	return len(s.VolumeGroups) == 0 || slices.Contains(s.VolumeGroups, vg)
}

// Hook bounds the hook. The daemon passes it on in hook.json (api.HookSettings).
type Hook struct {
	// Deadline bounds the time that a hook call waits without progress.
	Deadline time.Duration
	// MaxWait bounds a whole hook call, unless Deadline is longer.
	MaxWait time.Duration
}

// LVM bounds the LVM commands.
type LVM struct {
	Timeout        time.Duration // of one LVM command
	LockstartRetry time.Duration // delay between attempts to start a lockspace
	ListWithLVS    bool          // fill listings with lvs instead of from the metadata text
}

// Boot configures guest starts during boot.
type Boot struct {
	Wait time.Duration
}

// Reconcile configures periodic reconciliation.
type Reconcile struct {
	Interval time.Duration
}

// Locks configures the release of locks.
type Locks struct {
	// Retain keeps the exclusive locks of a stopped guest for a fast restart, until another host
	// requests them.
	Retain bool
}

// Volumes configures volume commands.
type Volumes struct {
	ZeroOnDelete []string // names of VGs, or "*" for all: a volume is zeroed before it is removed
	SnapshotDirs []string // directories for the image files of users other than root
}

// allVGs stands for every volume group.
const allVGs = "*"

// ZeroFirst reports whether a volume of a volume group is zeroed before it is removed.
func (v Volumes) ZeroFirst(vg string) bool {
	return slices.Contains(v.ZeroOnDelete, vg) || slices.Contains(v.ZeroOnDelete, allVGs)
}

// Alarms contains the thresholds of alarms.
type Alarms struct {
	SnapshotAge time.Duration // 0: no alarm
}

// Metrics configures additional metrics output.
type Metrics struct {
	Textfile string // for node_exporter's textfile collector; "": none
}

// Journal bounds the database.
type Journal struct {
	Keep      time.Duration // retention of finished rows
	KeepAudit time.Duration // retention of the log
}

// Log configures logging.
type Log struct {
	Level slog.Level
}

// Peers configures connections to other hosts.
type Peers struct {
	// Discover adds the live hosts of the lockspaces as peers, at ssh://root@NAME.
	Discover       bool
	Hosts          map[string]string // name -> URL (see api.ParseTarget); overrides discovery
	SSHDir         string            // directory of id_ed25519 and known_hosts
	ConnectTimeout time.Duration     // for SSH; doubled for the daemon's first response
	CallTimeout    time.Duration     // of a request that has no deadline of its own
	Parallel       int               // maximum number of hosts queried concurrently
	// FenceStatus is an optional program that reports whether a host is powered off.
	FenceStatus string
}

// Migration configures live migration.
type Migration struct {
	Isolate bool // isolate a stale source domain from its volumes
	// MaxDowntime is the longest pause that a busy guest is given to complete its migration.
	MaxDowntime time.Duration
	Network     netip.Prefix // carries memory and disks; the zero value leaves the address to libvirt
	Connections int          // 0 selects the default
	TLS         bool
	// ShutdownDeadline is how long a host that shuts down migrates its guests.
	ShutdownDeadline time.Duration
}

// Paths overrides file locations, for tests and non-standard installations.
type Paths struct {
	StateDir    string   // database and spool
	RunDir      string   // sockets and hook.json
	LibvirtRun  string   // libvirt's status files
	Definitions string   // libvirt's definitions of guests
	ManagedSave string   // libvirt's managed-save images
	PoolDirs    []string // definitions of libvirt storage pools
	Proc        string
	Sys         string
	Dev         string
	Root        string   // optional prefix for guest disk paths
	Tools       []string // directories searched for lvm, sanlock, ...; empty: the usual ones
	BreakGlass  string
	SocketGroup string // group that may use the read-write socket; empty: root alone
}

// Default is the configuration of an empty file.
func Default() *Config {
	c := &Config{VGs: map[string]VG{}, Overcommit: 1}
	for _, s := range Sections {
		for _, k := range s.Keys {
			var doc struct{ Value any }
			err := toml.Unmarshal([]byte("value = "+k.Default), &doc)
			if err == nil && k.set != nil {
				err = k.set(c, doc.Value)
			}
			if err != nil {
				panic(fmt.Sprintf("invalid default of %s.%s: %v", s.Name, k.Name, err))
			}
		}
	}
	return c
}

// Load reads the configuration at path; a missing file means all defaults. A file with
// mistakes is refused with *Error.
func Load(path string) (*Config, error) {
	data, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Default(), nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read configuration: %w", err)
	}
	return Parse(path, data)
}

func read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxSize {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxSize)
	}
	return data, nil
}

// MaxDowntime limits Migration.MaxDowntime.
const MaxDowntime = 10 * time.Minute
