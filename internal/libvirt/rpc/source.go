package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// RunState returns QEMU's run state, which distinguishes more kinds of pause than libvirt does.
func (v *Virt) RunState(ctx context.Context, uuid string) (string, error) {
	return ask(ctx, v, "read the run state of the guest", uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (string, error) {
		var reply struct{ Status string }
		err := monitorQuery(l, dom, "query-status", map[string]any{}, &reply)
		return reply.Status, err
	})
}

// ResumeSource resumes a guest that a failed migration has left paused. It ignores a pause with any other reason.
func (v *Virt) ResumeSource(ctx context.Context, uuid string) error {
	return tell(ctx, v, "resume the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		state, reason, err := l.DomainGetState(dom, 0)
		if err != nil || libvirt.DomainState(state) != libvirt.DomainPaused {
			return err
		}
		const pausedByAPIError = 14 // VIR_DOMAIN_PAUSED_API_ERROR: the gate has refused libvirt's own resume
		switch libvirt.DomainPausedReason(reason) {
		case libvirt.DomainPausedMigration, libvirt.DomainPausedUnknown, pausedByAPIError:
			if err := checkImagesOpen(l, dom); err != nil {
				return err
			}
			return l.DomainResume(dom)
		}
		return nil
	})
}

// checkImagesOpen fails if QEMU has closed an image that it could not activate. A second attempt would resume the guest without it.
func checkImagesOpen(l *libvirt.Libvirt, dom libvirt.Domain) error {
	var nodes []struct{}
	err := monitorQuery(l, dom, "query-named-block-nodes", map[string]any{"flat": true}, &nodes)
	refusal, isRefusal := errors.AsType[*monitorError](err)
	if !isRefusal {
		return err
	}
	if strings.Contains(refusal.Error(), "is ejected") { // it has no error class of its own
		return fmt.Errorf("QEMU has lost a disk (%w); run %s, and start it again", err, api.Advise("virsh destroy %s", dom.Name))
	}
	return nil // the bitmaps of an inactive image can be unreadable
}

// DestroySource kills the stale source of a migration.
func (v *Virt) DestroySource(ctx context.Context, uuid string) error {
	return tell(ctx, v, "destroy the stale source domain", uuid, (*libvirt.Libvirt).DomainDestroy)
}

// RefreshStatus has libvirt write the status file of a guest again, unless the guest has a job. libvirt has no call for that, but
// does it after any change of the metadata, also the removal of an element that does not exist.
func (v *Virt) RefreshStatus(ctx context.Context, uuid string) error {
	job, err := v.JobStats(ctx, uuid)
	if err != nil || job.Active {
		return err
	}
	return tell(ctx, v, "refresh the guest's status file", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		unusedNamespace := libvirt.OptString{"urn:virtlvm:none"}
		return l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataElement), nil, nil, unusedNamespace, libvirt.DomainAffectLive)
	})
}
