// Package admin is a random administrator. It runs sequences of virtlvm commands, virsh commands, guest writes and
// host failures on a cluster, and compares the cluster with a model after each of them. A Driver connects it to
// simulated or real hosts.
package admin

import (
	"io"

	"virtlvm/internal/api"
	"virtlvm/test/shapes"
)

// Driver gives access to a cluster. A method that returns no error fails the test itself.
type Driver interface {
	// Submit submits a command on a host and waits for its end. A refusal is returned as Command.Error.
	Submit(host, kind string, args any) api.Command
	// Request calls a route of the alarms, notifications or audit log, with POST unless body is nil.
	Request(host, route string, body, answer any) error
	// Run runs virsh or LVM, and with Site.Shapes also qemu-img.
	Run(host, stdin string, argv ...string) error
	// Type runs virtlvm on a host, and returns its output and exit code.
	Type(host string, words ...string) (output string, exitCode int)
	// Write fills BlockSize bytes of a running guest's disk, as the guest would, and flushes them.
	Write(host, guest, target string, offset int64, value byte)
	// Snapshots lists the snapshots of a guest.
	Snapshots(host, guest string) ([]api.GuestSnapshot, error)
	// Observe lets the daemons finish their background work and returns the state, without changing it.
	Observe() State
	// Fail stops a host's guests, libvirt and daemon.
	Fail(host string)
	// Reinstall makes a failed host forget its state, and replaces its definitions.
	Reinstall(host string, definitions []Domain)
	// Readmit ends the removal of a failed host, as `virtlvm setup` does.
	Readmit(host string)
	// Recover brings a failed host back.
	Recover(host string)
}

// Site describes a cluster.
type Site struct {
	Hosts []string
	VGs   [2]string
	Dir   string // an empty directory that all hosts share
	// SpareLUN is the WWID of a blank LUN, if there is one.
	SpareLUN string
	// Shapes are the kinds of guest that the administrator defines. Without any, all guests are minimal.
	Shapes []shapes.Shape
	// HotUnplug is set if a running guest releases a disk on request, which takes an operating system.
	HotUnplug bool
	// Retries is how often a violation is checked again, a second later, because Observe cannot wait for the daemons.
	Retries int
	// URI returns libvirt's address of a host.
	URI  func(host string) string
	Logf func(format string, args ...any)
}

// Prefix begins the names of all guests and volumes of the administrator, and UUIDPrefix the UUIDs that it chooses.
const (
	Prefix     = "adm"
	UUIDPrefix = "adadadad-0000-4000-8000-"
)

// State is what a Driver observes.
type State struct {
	Hosts   map[string]Host        // without those that have failed
	Volumes map[string]io.ReaderAt // by "vg/lv"; a reader ends where the volume does

	isOutdated bool // the administrator has run a program since
}

// Host is the state of libvirt on a host.
type Host struct {
	Defined, Running []Domain
	Saved            []string // names of the guests with a managed-save image
}
