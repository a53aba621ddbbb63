package setup

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

const (
	// MaxHostID is the highest host ID that sanlock supports.
	MaxHostID = 2000
	// renewalWindow covers two lease renewals at sanlock's default I/O timeout.
	renewalWindow = 45 * time.Second
)

// generatedName matches the name that sanlock uses when our_host_name is not set.
var generatedName = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)

func (p *planner) chooseName(context.Context) error {
	text, err := p.read(sanlockConf)
	if err != nil {
		return err
	}
	running := p.sanlock.HostName
	if generatedName.MatchString(running) {
		running = ""
	}
	name := cmp.Or(p.opts.Name, sanlockValue(text, "our_host_name"), running, p.Hostname)
	if short, _, _ := strings.Cut(name, "."); api.CheckHostName(name) != nil || len(name) > lease.MaxName || short == "localhost" {
		return api.Errorf(api.KindBadRequest, "cannot use %q as the host name; specify the name at which the other hosts reach this one with --name (at most %d letters, digits, dots and hyphens)", name, lease.MaxName)
	}
	p.plan.Name = name
	return nil
}

func (p *planner) chooseHostID(ctx context.Context) error {
	unreadable := p.readHostTables(ctx)
	configured, _ := strconv.Atoi(p.settings["host_id"]) //nolint:errcheck // LVM also treats a non-number as unset
	id := cmp.Or(p.opts.HostID, configured)
	for vg, space := range p.sanlock.Spaces {
		if id = cmp.Or(id, space.HostID); id != space.HostID {
			return api.Errorf(api.KindInUse, "cannot use host_id %d: this host has joined %s with host_id %d; keep it with --host-id %[3]d, or %s", id, vg, space.HostID, releaseLocks)
		}
	}
	id = cmp.Or(id, p.formerHostID())
	automatic := id == 0
	switch {
	case automatic && unreadable != nil:
		return api.Errorf(api.KindLocking, "cannot determine a free host_id: %v; check the storage, or specify an unused ID with --host-id", unreadable)
	case automatic && len(p.shared) == 0 && !p.create:
		return api.Errorf(api.KindBadRequest, "cannot determine a free host_id: no shared volume group is visible; create one with --vg and --device, or specify an unused ID with --host-id")
	case automatic:
		id = p.freeHostID()
	case unreadable != nil:
		p.warn("Cannot verify that host_id %d is unique: %v.", id, unreadable)
	}
	if id < 1 || id > MaxHostID {
		return api.Errorf(api.KindBadRequest, "host_id %d is out of range; specify an unused ID from 1 to %d with --host-id", id, MaxHostID)
	}
	p.plan.HostID = id
	for _, vg := range p.shared {
		if _, joined := p.sanlock.Spaces[vg.Name]; joined {
			continue
		}
		for _, slot := range p.slots[vg.Name] {
			if err := p.checkSlot(ctx, vg, slot, automatic, id == configured); err != nil {
				return err
			}
		}
	}
	return nil
}

// readHostTables reads as many host tables as possible and returns the first error.
func (p *planner) readHostTables(ctx context.Context) (first error) {
	p.slots = map[string][]lease.Slot{}
	for _, vg := range p.shared {
		slots, err := p.hostTable(ctx, vg)
		p.slots[vg.Name], first = slots, cmp.Or(first, err)
	}
	return first
}

func (h *Host) hostTable(ctx context.Context, vg lvm.Layout) ([]lease.Slot, error) {
	if !strings.HasPrefix(vg.Leases.Device, "/") {
		return nil, fmt.Errorf("the physical volume that stores the leases of %s is missing", vg.Name)
	}
	slots, err := h.leases().Slots(ctx, vg.Name, vg.Leases.Device, vg.Leases.Offset)
	if err != nil {
		return nil, fmt.Errorf("cannot read the host table of %s: %w", vg.Name, err)
	}
	return slots, nil
}

// freeHostID returns the lowest ID that has never been used. A host that is powered off keeps its ID.
func (p *planner) freeHostID() int {
	used := map[int]bool{}
	for _, slots := range p.slots {
		for _, slot := range slots {
			used[slot.ID] = true
		}
	}
	id := 1
	for used[id] {
		id++
	}
	return id
}

// checkSlot fails if a record shows that another host has the chosen ID or name.
func (p *planner) checkSlot(ctx context.Context, vg lvm.Layout, slot lease.Slot, automatic, configured bool) error {
	sameID, sameName := slot.ID == p.plan.HostID, slot.Name == p.plan.Name
	formerName := configured && (slot.Name == p.sanlock.HostName || generatedName.MatchString(slot.Name))
	switch {
	case sameID && !sameName && !formerName:
		return api.Errorf(api.KindHeld, "host_id %d belongs to host %s in volume group %s; use --host-id %d, which is free", slot.ID, slot.Name, vg.Name, p.freeHostID())
	case sameName && automatic:
		return api.Errorf(api.KindHeld, "volume group %s already has a host named %s; if this host replaces it, use --host-id %d, otherwise choose a unique name with --name", vg.Name, slot.Name, slot.ID)
	case !sameID && !sameName, slot.Timestamp == 0:
		return nil
	}
	// Either this host crashed, or it is a clone of a running host. sanlock cannot distinguish two
	// hosts that share a name and an ID.
	p.Log(fmt.Sprintf("Waiting %s to verify that no other host renews host_id %d in %s", renewalWindow, slot.ID, vg.Name))
	if err := p.sleep(ctx, renewalWindow); err != nil {
		return err
	}
	later, err := p.hostTable(ctx, vg)
	if err == nil && !slices.Contains(later, slot) {
		return api.Errorf(api.KindHeld, "another running host uses the name %s and host_id %d in volume group %s; use --host-id %d and a unique --name", slot.Name, slot.ID, vg.Name, p.freeHostID())
	}
	return err
}
