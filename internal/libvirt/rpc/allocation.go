package rpc

import (
	"context"
	"fmt"
	"time"
	uuids "uuid"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// Allocation describes one image of a running guest. Sizes are in bytes.
type Allocation struct {
	Node      string // such as "vda[7]"
	Path      string
	End       int64 // of the highest write since QEMU opened the image, even a failed one
	Threshold int64 // 0 if none is set
}

// Allocations describes all images of a guest, including backing images and the targets of jobs. It does not start a
// libvirt daemon that has been stopped.
func (v *Virt) Allocations(ctx context.Context, guest string) ([]Allocation, error) {
	const what = "query the allocation of the guest's disks"
	if !v.serving() {
		return nil, api.NewError(api.KindUnreachable, "cannot "+what+": libvirt is not running")
	}
	return ask(ctx, v, what, guest, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) ([]Allocation, error) {
		if s := v.pulling(dom); s != nil {
			return v.allocationsDuringPull(ctx, what, guest, s)
		}
		records, err := l.ConnectGetAllDomainStats([]libvirt.Domain{dom}, uint32(libvirt.DomainStatsBlock), uint32(libvirt.ConnectGetAllDomainsStatsBacking))
		if err != nil || len(records) == 0 {
			return nil, err
		}
		n, text := parameters(records[0].Params)
		var all []Allocation
		for i := range n["block.count"] {
			p := fmt.Sprintf("block.%d.", i)
			a := Allocation{Node: text[p+"name"], Path: text[p+"path"], End: n[p+"allocation"], Threshold: n[p+"threshold"]}
			if index := n[p+"backingIndex"]; index > 0 {
				a.Node = fmt.Sprintf("%s[%d]", a.Node, index)
			}
			all = append(all, a)
		}
		return all, nil
	})
}

// SetThreshold requests one event for the next write to an image that ends beyond offset.
func (v *Virt) SetThreshold(ctx context.Context, guest, node string, offset int64) error {
	return tell(ctx, v, "set the write threshold of "+node, guest, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainSetBlockThreshold(dom, node, uint64(max(offset, 1)), 0)
	})
}

// WatchThresholds reports threshold events until ctx is done, with the UUID of the guest. Events are lost while
// libvirt is down, so it calls connected after each subscription. Neither function may block.
func (v *Virt) WatchThresholds(ctx context.Context, connected func(), exceeded func(guest string, a Allocation)) {
	always, handle := func() bool { return true }, func(any) { connected() }
	v.tapped(procBlockThreshold, func(payload []byte) { exceeded(parseThreshold(payload)) }).
		watch(ctx, []libvirt.DomainEventID{libvirt.DomainEventIDBlockThreshold}, always, time.Second, handle)
}

// parseThreshold decodes remote_domain_event_block_threshold_msg.
func parseThreshold(x decoder) (guest string, a Allocation) {
	var id uuids.UUID
	x.number(4) // callback
	x.text()    // name of the guest
	copy(id[:], x.bytes(int64(len(id))))
	x.number(4) // domain ID
	if a.Node = x.text(); x.number(4) != 0 {
		a.Path = x.text()
	}
	a.Threshold = x.number(8)
	a.End = a.Threshold + x.number(8)
	return id.String(), a
}

// ResumeAfterNoSpace resumes a guest only if an I/O error has paused it, every failed disk reports ENOSPC, and ready
// returns true for the target of each.
func (v *Virt) ResumeAfterNoSpace(ctx context.Context, guest string, ready func(disk string) bool) (resumed bool, err error) {
	const maxErrors = 256 // REMOTE_DOMAIN_DISK_ERRORS_MAX
	var reply decoder
	v = v.tapped(procDiskErrors, func(payload []byte) {
		reply = append(reply, payload...)
		clear(payload)
	})
	return ask(ctx, v, "resume the guest", guest, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (bool, error) {
		if _, _, err := l.DomainGetDiskErrors(dom, maxErrors, 0); err != nil || !onlyNoSpace(reply, ready) {
			return false, err
		}
		state, reason, err := l.DomainGetState(dom, 0)
		if err != nil || state != int32(libvirt.DomainPaused) || reason != int32(libvirt.DomainPausedIoerror) {
			return false, err
		}
		err = l.DomainResume(dom)
		return err == nil, err
	})
}

// onlyNoSpace evaluates remote_domain_get_disk_errors_ret.
func onlyNoSpace(x decoder, ready func(disk string) bool) bool {
	n := x.number(4)
	for range n {
		if !ready(x.text()) || x.number(4) != int64(libvirt.DomainDiskErrorNoSpace) {
			return false
		}
	}
	return n > 0
}
