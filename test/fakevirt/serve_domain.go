package fakevirt

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Procedures whose first argument is a domain.
const (
	procXML             = 14
	procIsActive        = 150
	procAttach          = 160
	procDetach          = 161
	procUpdate          = 174
	procSnapshot        = 185
	procBlockInfo       = 194
	procControlInfo     = 229
	procUndefine        = 231
	procBlockJob        = 238
	procBlockResize     = 251
	procDiskErrors      = 263
	procListSnapshots   = 274
	procAddresses       = 353
	procRename          = 358
	procListCheckpoints = 413
)

// flagConfig selects the definition instead of the running guest.
const flagConfig = 2

// arguments decodes XDR.
type arguments []byte

func (a *arguments) next(n int) []byte {
	b := make([]byte, n)
	copy(b, *a)
	*a = (*a)[min(len(*a), (n+3)&^3):]
	return b
}

func (a *arguments) number() int  { return int(binary.BigEndian.Uint32(a.next(4))) }
func (a *arguments) text() string { return string(a.next(min(a.number(), len(*a)))) }

func hyper(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// domainProcedure answers what the web demo needs. It has no block jobs.
func (h *Host) domainProcedure(ctx context.Context, proc uint32, args arguments) ([]byte, error) {
	name, uuid, id := args.text(), args.next(16), args.number()
	switch proc {
	case procXML:
		doc, err := h.Migratable(name, args.number()&flagConfig != 0)
		return xdr(string(doc)), err
	case procIsActive:
		active, err := h.Active(name)
		return xdr(map[bool]int{true: 1}[active]), err
	case procControlInfo: // nothing waits for QEMU
		return xdr(0, 0, hyper(0)), nil
	case procUndefine:
		return nil, h.Undefine(ctx, name, args.number()&1 != 0)
	case procRename:
		args.number() // the name is optional
		return xdr(0), h.Rename(ctx, name, args.text())
	case procAttach, procDetach, procUpdate:
		return nil, h.changeDevice(ctx, proc, name, args.text(), args.number()&flagConfig != 0)
	case procSetCPUs:
		return nil, h.AddCPUs(ctx, name, uint(args.number()))
	case procSuspend:
		return nil, h.Suspend(ctx, name)
	case procResume:
		return nil, h.Resume(ctx, name)
	case procSetScheduler, procSetIOTune, procSetInterface:
		return nil, h.limitProcedure(ctx, proc, name, args)
	case procGetIOTune:
		args.number() // the disk is optional
		return h.diskLimits(ctx, name, args.text())
	case procSetMetadata: // the demo reads metadata only from definitions
		return nil, nil
	case procSnapshot:
		return xdr("snapshot", name, uuid, id), h.snapshot(ctx, name, args.text())
	case procBlockInfo:
		size, err := h.capacity(ctx, name, args.text())
		return xdr(hyper(0), hyper(size), hyper(size)), err
	case procBlockResize:
		return nil, h.resize(ctx, name, args.text(), int64(args.number())<<32|int64(args.number()))
	case procBlockJob:
		return make([]byte, 32), nil // not found
	case procDiskErrors, procListSnapshots, procListCheckpoints:
		return xdr(0, 0), nil // an empty list
	case procAddresses: // one interface without a MAC address, in a range for documentation
		return xdr(1, "eth0", 0, 1, 0, fmt.Sprint("192.0.2.", 2+uuid[15]%250), 24), nil
	}
	return nil, fmt.Errorf("unknown procedure: %d", proc)
}

func (h *Host) changeDevice(ctx context.Context, proc uint32, name, element string, config bool) error {
	if proc == procAttach && strings.HasPrefix(element, "<memory ") {
		return h.AddModule(ctx, name, element)
	}
	var d libvirtxml.DomainDisk
	switch err := d.Unmarshal(element); {
	case err != nil:
		return err
	case proc == procAttach:
		return h.attach(ctx, name, d, config)
	case proc == procDetach:
		return h.Detach(ctx, name, d.Target.Dev, config)
	}
	return h.UpdateDrive(ctx, name, element, config)
}

func (h *Host) snapshot(ctx context.Context, name, doc string) error {
	var s libvirtxml.DomainSnapshot
	err := s.Unmarshal(doc)
	for i := 0; err == nil && i < len(s.Disks.Disks); i++ {
		if d := s.Disks.Disks[i]; d.Snapshot != "no" {
			err = h.ExternalSnapshot(ctx, name, d.Name, Path(d.Source))
		}
	}
	return err
}

// top returns the image that a running guest writes to.
func (h *Host) top(ctx context.Context, name, target string) (top Disk, err error) {
	err = h.onDisk(ctx, name, target, func(_ *status, d *libvirtxml.DomainDisk) error {
		top = Disk{Path: Path(d.Source), Format: d.Driver.Type}
		return nil
	})
	return top, err
}

func (h *Host) capacity(ctx context.Context, name, target string) (int64, error) {
	top, err := h.top(ctx, name, target)
	if err != nil {
		return 0, err
	}
	f, err := os.Open(h.o.Root + top.Path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if top.Format != "qcow2" {
		return f.Seek(0, io.SeekEnd)
	}
	var size [8]byte
	_, err = f.ReadAt(size[:], qcow2Size)
	return int64(binary.BigEndian.Uint64(size[:])), err
}

// resize keeps a qcow2 image valid for the real tools, with the qemu-img in the host's root.
func (h *Host) resize(ctx context.Context, name, target string, size int64) error {
	top, err := h.top(ctx, name, target)
	if err != nil || top.Format != "qcow2" {
		return h.BlockResize(ctx, name, target, size)
	}
	image := fmt.Sprintf(`json:{"driver":"qcow2","backing":null,"file":{"filename":%q}}`, top.Path)
	if out, err := exec.CommandContext(ctx, h.o.Root+"/bin/qemu-img", "resize", image, fmt.Sprint(size)).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
