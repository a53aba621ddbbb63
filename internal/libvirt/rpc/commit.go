package rpc

import (
	"context"
	"fmt"

	"github.com/digitalocean/go-libvirt"
)

// BlockCommit starts to commit the image at a depth of a disk's chain into its backing image. A commit of the top
// image, at depth 0, mirrors writes until Pivot or AbortBlockJob. Any other completes by itself. Call Confine first.
func (v *Virt) BlockCommit(ctx context.Context, uuid, target string, depth int) error {
	return tell(ctx, v.patient(), "start the block commit of disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		if depth == 0 {
			return l.DomainBlockCommit(dom, target, nil, nil, 0, libvirt.DomainBlockCommitShallow|libvirt.DomainBlockCommitActive)
		}
		live, err := l.DomainGetXMLDesc(dom, 0)
		if err != nil {
			return err
		}
		disk, err := diskOf([]byte(live), target)
		if err != nil {
			return err
		}
		for b, n := disk.BackingStore, 1; hasImage(b); b, n = b.BackingStore, n+1 {
			if n == depth {
				return l.DomainBlockCommit(dom, target, nil, libvirt.OptString{fmt.Sprintf("%s[%d]", target, b.Index)}, 0, libvirt.DomainBlockCommitShallow)
			}
		}
		return fmt.Errorf("it has fewer than %d backing images", depth)
	})
}

// SetPaused suspends or resumes a guest. It is idempotent, and resumes only a guest that was suspended on request.
func (v *Virt) SetPaused(ctx context.Context, uuid string, paused bool) error {
	if paused {
		return tell(ctx, v, "suspend the guest", uuid, (*libvirt.Libvirt).DomainSuspend)
	}
	return tell(ctx, v, "resume the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		state, reason, err := l.DomainGetState(dom, 0)
		if err != nil || libvirt.DomainState(state) != libvirt.DomainPaused || libvirt.DomainPausedReason(reason) != libvirt.DomainPausedUser {
			return err
		}
		return l.DomainResume(dom)
	})
}
