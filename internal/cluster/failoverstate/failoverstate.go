// Package failoverstate is the part of the cluster's record through which hosts agree that one of them gives up its guests. It
// needs no network. It grants nothing: a guest starts elsewhere only when its locks are free. The format is described in
// docs/development/records.md.
package failoverstate

import (
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/libvirt/domain"
)

// Section holds the Board.
var Section = record.Section[State]{
	Document: model.SectionFailover, What: "failover state",
	New:   func(record.Record) *State { return &State{Version: 1, Departures: map[string]*Departure{}} },
	Empty: func(b *State) bool { return !b.Network && len(b.Departures) == 0 },
}

// State is what the hosts have written.
type State struct {
	Version int `json:"version"`
	// Network lets protected guests leave a host on which their network has lost its uplink.
	Network    bool                  `json:"network,omitempty"`
	Departures map[string]*Departure `json:"departures"` // by the host that gives up guests
	Left       []Left                `json:"left,omitempty"`
}

// Phase is the progress of a Departure. Only its host advances it.
type Phase string

// Phases.
const (
	Asked Phase = "asked" // it can be withdrawn
	Begun Phase = "begun"
	Ended Phase = "ended" // until the command has read the result
)

// Departure is one round in which a host gives up guests. The host acts only on offers that answer its own recent Stamp, so
// a late or repeated entry does nothing, and no two clocks are compared.
type Departure struct {
	Phase Phase `json:"phase"`
	// Request is the key of the command that has asked for it. It is empty if the host has lost an uplink.
	Request string            `json:"request,omitempty"`
	Timeout int64             `json:"timeout"` // seconds for the shutdown of a guest
	Guests  map[string]*Guest `json:"guests"`  // by UUID
	Stamp   Stamp             `json:"stamp,omitzero"`
	// Offers lists the UUIDs of the guests that another host answers for, by that host.
	Offers map[string][]string `json:"offers,omitempty"`
	// Remaining has the reason for each guest that still runs on the host at the end, by name.
	Remaining map[string]string `json:"remaining,omitempty"`
}

// Stamp is a moment by the clock of the departing host.
type Stamp struct {
	Boot   string        `json:"boot"`
	Uptime time.Duration `json:"uptime"`
}

// Guest is a guest that is to leave.
type Guest struct {
	Name   string        `json:"name"`
	Serial uint64        `json:"serial"`          // of its run
	Links  []domain.Link `json:"links,omitempty"` // that have lost their uplink
	To     string        `json:"to,omitempty"`    // a host that can run it
	// Migrates is set if it is migrated to that host. Otherwise it is stopped.
	Migrates bool `json:"migrates,omitempty"`
}

// Left records that a guest has left a host because of its network, or that the host could not start it then.
type Left struct {
	UUID string    `json:"uuid"`
	Host string    `json:"host"`
	Time time.Time `json:"time"`
}

// RestartTime is how long other hosts are given to start a guest, after the time for its shutdown.
const RestartTime = 5 * time.Minute

// NoReturn is how long a host makes no offer for a guest that has left it.
const NoReturn = time.Hour

// Leave records a departure, and forgets those that no longer matter.
func (b *State) Leave(l Left) {
	b.Left = append(slices.DeleteFunc(b.Left, func(old Left) bool { return l.Time.Sub(old.Time) > NoReturn }), l)
}

// HasLeft reports whether a guest has left a host within NoReturn, by the clock of that host.
func (b *State) HasLeft(uuid, host string, now time.Time) bool {
	return slices.ContainsFunc(b.Left, func(l Left) bool { return l.UUID == uuid && l.Host == host && now.Sub(l.Time).Abs() < NoReturn })
}

// Moving reports whether a guest is on its way to another host.
func (b *State) Moving(uuid string) bool {
	for _, d := range b.Departures {
		if d.Phase == Begun && d.Guests[uuid] != nil {
			return true
		}
	}
	return false
}
