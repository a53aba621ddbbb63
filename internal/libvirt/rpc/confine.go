package rpc

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/apparmor"
	"virtlvm/internal/libvirt/domain"
)

// labelTimeout applies to calls that open images. libvirt compiles the guest's AppArmor profile once for each image of
// the chain, and QEMU may have to flush the disks and to derive keys.
const labelTimeout = 2 * time.Minute

func (v *Virt) patient() *Virt {
	o := v.o
	o.Timeout = max(o.Timeout, labelTimeout)
	return &Virt{o}
}

// Confine limits a running guest to what a disk and its mirror need now, and to writing the given backing images. It
// does nothing unless AppArmor confines the guest.
func (v *Virt) Confine(ctx context.Context, uuid, target string, writable ...string) error {
	_, err := v.confine(ctx, uuid, target, nil, writable)
	return err
}

// confine also revokes the access to former images that no disk has any more. It returns the access that it has set.
func (v *Virt) confine(ctx context.Context, uuid, target string, former map[string]apparmor.Access, writable []string) (access map[string]apparmor.Access, _ error) {
	if !v.o.Profiles.Confines(uuid) {
		return access, nil
	}
	doc, err := v.Live(ctx, uuid)
	if err != nil {
		return nil, err
	}
	dom, err := domain.Parse(doc)
	if err == nil {
		access = accessOf(dom, target, former)
		for _, path := range writable {
			access[path] = apparmor.Write
		}
		err = v.o.Profiles.Set(ctx, uuid, access)
	}
	return access, explain("give QEMU access to disk "+target, err)
}

// accessOf returns the access that a guest needs to the present and former images of one disk.
func accessOf(dom *domain.Domain, target string, former map[string]apparmor.Access) map[string]apparmor.Access {
	all, paths := map[string]apparmor.Access{}, slices.Collect(maps.Keys(former))
	for _, d := range dom.Disks {
		for _, im := range d.Images() {
			need, path := apparmor.Write, im.Source.Path
			if im.Role == model.RoleBacking || im.Role == model.RoleReadOnly {
				need = apparmor.Read
			}
			if all[path] = max(all[path], need); d.Target == target && path != "" {
				paths = append(paths, path)
			}
		}
	}
	access := map[string]apparmor.Access{}
	for _, path := range paths {
		access[path] = all[path]
	}
	return access
}

// tellDisk is tell for an operation that opens or closes images of a running guest's disk, and writes the given backing
// images.
func (v *Virt) tellDisk(ctx context.Context, what, uuid, target string, writable []string, do func(*libvirt.Libvirt, libvirt.Domain) error) error {
	before, err := v.confine(ctx, uuid, target, nil, writable)
	if err != nil {
		return err
	}
	if err = tell(ctx, v.patient(), what, uuid, do); api.KindOf(err) != api.KindUnknown { // otherwise it may still run
		_, failure := v.confine(ctx, uuid, target, before, nil)
		tolerate.Log(ctx, "narrow the AppArmor profile of a guest", failure) // the next operation repeats this
	}
	return err
}
