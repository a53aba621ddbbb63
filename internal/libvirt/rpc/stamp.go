package rpc

import (
	"context"
	"time"
	uuids "uuid"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/libvirt/domain"
)

// Stamp replaces the stamp of a running guest; see domain.StampOf. During a start, libvirt applies it as that ends.
func (v *Virt) Stamp(ctx context.Context, uuid, stamp string) error {
	return tell(ctx, v.patient(), "stamp the running guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		live, err := l.DomainGetXMLDesc(dom, 0)
		if err != nil {
			return err
		}
		element, err := domain.StampXML([]byte(live), stamp)
		if err != nil {
			return err
		}
		return l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataElement), libvirt.OptString{element},
			libvirt.OptString{domain.StampPrefix}, libvirt.OptString{domain.StampNamespace}, libvirt.DomainAffectLive)
	})
}

// WatchResumes reports each guest whose CPUs start, and calls missed after each new connection. It connects like Watch.
func (v *Virt) WatchResumes(ctx context.Context, worth func() bool, pause time.Duration, resumed func(uuid string), missed func()) {
	v.watch(ctx, []libvirt.DomainEventID{libvirt.DomainEventIDLifecycle}, worth, pause, func(event any) {
		switch e := event.(type) {
		case nil:
			missed()
		case *libvirt.DomainEventCallbackLifecycleMsg:
			if e.Msg.Event == int32(libvirt.DomainEventResumed) {
				resumed(uuids.UUID(e.Msg.Dom.UUID).String())
			}
		}
	})
}
