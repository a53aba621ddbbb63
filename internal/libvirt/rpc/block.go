package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// BlockJob is a block job on one disk of a guest.
type BlockJob struct {
	Found, Copy bool  // whether a job exists, and whether it is a copy
	Done, End   int64 // bytes; equal when a copy is synchronized, but also at its start
	Bandwidth   int64 // its limit in bytes per second; 0 for none
}

// BlockJob returns the progress of the block job on a disk target such as "vda".
func (v *Virt) BlockJob(ctx context.Context, uuid, target string) (BlockJob, error) {
	return ask(ctx, v, "query the block job on disk "+target, uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (BlockJob, error) {
		found, kind, bandwidth, cur, end, err := l.DomainGetBlockJobInfo(dom, target, uint32(libvirt.DomainBlockJobInfoBandwidthBytes))
		return BlockJob{
			Found: found != 0, Copy: libvirt.DomainBlockJobType(kind) == libvirt.DomainBlockJobTypeCopy,
			Done: int64(cur), End: int64(end), Bandwidth: int64(bandwidth), //nolint:gosec // bytes of a disk fit
		}, err
	})
}

// LimitBlockJob changes the limit of the block job on a disk, in bytes per second.
func (v *Virt) LimitBlockJob(ctx context.Context, uuid, target string, bandwidth int64) error {
	return tell(ctx, v, "limit the block job on disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockJobSetSpeed(dom, target, uint64(bandwidth), libvirt.DomainBlockJobSpeedBandwidthBytes) //nolint:gosec // positive
	})
}

// Capacity is the size of a disk as its running guest sees it, in bytes.
func (v *Virt) Capacity(ctx context.Context, uuid, target string) (int64, error) {
	return ask(ctx, v, "read the size of disk "+target, uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (int64, error) {
		_, capacity, _, err := l.DomainGetBlockInfo(dom, target, 0)
		return int64(capacity), err //nolint:gosec // bytes of a disk fit
	})
}

// BlockCopy starts copying a running guest's disk to an existing block device or file. A qcow2 image
// must already exist there. Once synchronized, the job mirrors writes until Pivot or AbortBlockJob. It
// is transient and does not resume after the guest stops. backing, if given, has the paths of copies of the disk's backing
// images, which must be complete by the pivot.
func (v *Virt) BlockCopy(ctx context.Context, uuid, target, path, format string, bandwidth int64, backing ...string) error {
	live, err := v.Live(ctx, uuid)
	if err != nil {
		return err
	}
	doc, shallow, err := mirrorXML(live, target, path, format, backing...)
	if err != nil {
		return explain("copy disk "+target, err)
	}
	// Synchronous writes would crash QEMU if the job is cancelled or fails; see package pace. They would also corrupt a shallow
	// copy, which gets its backing chain only at the pivot: a small write would fill the rest of its cluster with zeros.
	flags := libvirt.DomainBlockCopyReuseExt | libvirt.DomainBlockCopyTransientJob
	if shallow {
		flags |= libvirt.DomainBlockCopyShallow
	}
	var params []libvirt.TypedParam
	if bandwidth > 0 {
		params = append(params, libvirt.TypedParam{Field: libvirt.DomainBlockCopyBandwidth, Value: *libvirt.NewTypedParamValueUllong(uint64(bandwidth))})
	}
	return v.tellDisk(ctx, "start copying disk "+target, uuid, target, nil, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockCopy(dom, target, doc, params, flags)
	})
}

// Pivot switches the guest to a synchronized copy. libvirt also updates the persistent definition if it
// has the same source.
func (v *Virt) Pivot(ctx context.Context, uuid, target string) error {
	return v.tellDisk(ctx, "pivot disk "+target, uuid, target, nil, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockJobAbort(dom, target, libvirt.DomainBlockJobAbortPivot)
	})
}

// AbortBlockJob cancels the block job on a disk. The guest keeps its current source.
func (v *Virt) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return tell(ctx, v.patient(), "abort the block job on disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockJobAbort(dom, target, 0)
	})
}

// Definition is the persistent definition of a guest, secrets included: never log it.
func (v *Virt) Definition(ctx context.Context, uuid string) ([]byte, error) {
	return v.document(ctx, "read the definition of the guest", uuid, writeSockets, libvirt.DomainXMLInactive|libvirt.DomainXMLSecure)
}

// Live returns the current XML of a running guest.
func (v *Virt) Live(ctx context.Context, uuid string) ([]byte, error) {
	return v.document(ctx, "read the live XML of the guest", uuid, readSockets, 0)
}

func (v *Virt) document(ctx context.Context, what, uuid string, sockets []string, flags libvirt.DomainXMLFlags) ([]byte, error) {
	return ask(ctx, v, what, uuid, sockets, func(l *libvirt.Libvirt, dom libvirt.Domain) ([]byte, error) {
		text, err := l.DomainGetXMLDesc(dom, flags)
		return []byte(text), err
	})
}

// RedefineDisk changes only the source and format of a disk in the persistent definition. It fails if
// the current source differs from the expected one.
func (v *Virt) RedefineDisk(ctx context.Context, uuid, target string, from, to DiskSource) error {
	what := "change disk " + target + " in the definition of the guest"
	doc, err := v.Definition(ctx, uuid)
	if err != nil {
		return err
	}
	disk, err := replaceSource(doc, target, from, to)
	if err != nil {
		return api.Errorf(api.KindInUse, "cannot %s: %v", what, err)
	}
	return tell(ctx, v, what, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		if err := redefineSnapshots(l, dom, target, from, to); err != nil {
			return err
		}
		return l.DomainUpdateDeviceFlags(dom, string(disk), libvirt.DomainDeviceModifyConfig)
	})
}
