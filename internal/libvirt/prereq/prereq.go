// Package prereq determines what a guest needs from a host in order to start, and checks whether another host
// provides it. The source of a migration collects the needs; the destination answers only with its verdicts.
package prereq

import (
	"context"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Type says how a Need is checked.
type Type string

// Types of needs.
const (
	Volume    Type = "volume"    // a managed volume with the same UUIDs
	Image     Type = "image"     // the same file or device, or an identical copy
	Path      Type = "path"      // any file or directory of that name
	State     Type = "state"     // the same state file, or a place to write a copy
	Secret    Type = "secret"    // a libvirt secret with the same value
	Pool      Type = "pool"      // an active storage pool
	Network   Type = "network"   // an active virtual network
	Interface Type = "interface" // a bridge or other network interface
	Program   Type = "program"   // an installed program
)

// Types of needs that release 0.6.0 refuses, so only CallNewer carries them.
const (
	Filter     Type = "network filter"    // a filter, and those that it refers to
	CPUs       Type = "CPUs"              // a set of the host's CPUs
	Nodes      Type = "NUMA nodes"        // a set of its nodes
	HugePages  Type = "huge pages of"     // pages of a size
	Controller Type = "cgroup controller" // by its name in cgroup v2
	Address    Type = "address"           // an IP address of the host
)

func (t Type) isNewer() bool {
	return slices.Contains([]Type{Filter, CPUs, Nodes, HugePages, Controller, Address}, t)
}

// Need is one thing that a guest needs.
type Need struct {
	Type Type   `json:"type"`
	Name string `json:"name"`
	For  string `json:"for"` // the device, for messages

	Target   string             `json:"target,omitempty"` // of a pool
	VolumeID string             `json:"volume_id,omitempty"`
	File     File               `json:"file,omitzero"`
	Owners   []gueststate.Owner `json:"owners,omitempty"`
	// VLANs and PortGroup select a part of a network or bridge.
	VLANs     []int  `json:"vlans,omitempty"`
	PortGroup string `json:"port_group,omitempty"`
	// Proof is a hash of a secret's value, keyed with Salt. It is empty if the value cannot be read.
	Proof []byte `json:"proof,omitempty"`
	Salt  string `json:"salt,omitempty"`
}

// Call asks another host whether a guest could start there.
var Call = api.PeerCall[Query, Answer]{Path: "/v1/peer/guest/prerequisites"}

// CallNewer is Call for Collector.Newer. A host with release 0.6.0 leaves those needs to libvirt.
var CallNewer = api.PeerCall[Query, Answer]{
	Path: "/v1/peer/guest/prerequisites/newer", Feature: api.FeatureHostFailures,
}.Or(api.Nothing[Answer])

// Query is the request of api.RoutePeerPrerequisites.
type Query struct {
	UUID  string `json:"uuid"`
	Needs []Need `json:"needs"`
}

// Answer is the destination's verdict on a Query.
type Answer struct {
	Problems []string `json:"problems,omitempty"` // each names the object and the remedy
	Shared   []string `json:"shared,omitempty"`   // paths of State needs that are the same file on both hosts
}

// Libvirt is the part of rpc.Virt that the checks use.
type Libvirt interface {
	ActiveNetworks(context.Context) ([]string, error)
	Network(ctx context.Context, name string) (xml string, err error)
	Filter(ctx context.Context, name string) (xml string, err error)
	LibraryVersion(context.Context) (uint64, error)
	ActivePools(context.Context) ([]string, error)
	FindSecret(ctx context.Context, id string) ([]byte, error)
}

// Engine is the part of the activation engine that the checks use.
type Engine interface {
	Lookup(ctx context.Context, volume string) (model.Volume, error)
	LockspaceStarted(ctx context.Context, vg string) (bool, error)
	Sources(context.Context, domain.Disk) ([]domain.Source, error)
}

// Host gives access to the local host.
type Host struct {
	Engine
	HostName    string // for the commands in problems, which are read on any host
	Resolver    *domain.Resolver
	Libvirt     Libvirt
	Definitions func() ([]*domain.Domain, error)
}

// poolTarget returns the directory of a storage pool's volumes, or "" if it has none on this host.
func (h Host) poolTarget(pool string) string {
	source, _ := h.Resolver.Locate(domain.Source{Pool: pool, Volume: "any"}) //nolint:errcheck // the path is then empty
	if source.Path == "" {
		return ""
	}
	return filepath.Dir(source.Path)
}
