package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// chains reports the guests with a backing chain that is too long for the libvirt of a host. Commands refuse to make one, but
// virsh and earlier releases do not, and libvirt can be upgraded.
func (g Guests) chains(ctx context.Context) ([]*alarm.Problem, error) {
	guests, err := g.withDeepChains()
	if err != nil || len(guests) == 0 {
		return nil, err
	}
	limit, err := g.Depths.Limit(ctx)
	if limit == "" {
		return nil, err
	}

	var all []*alarm.Problem
	for _, dom := range guests {
		deep := chain.Deep(dom)
		remedy, err := g.shortening(ctx, dom, deep[0])
		if err != nil {
			return nil, err
		}
		about := alarm.About{
			Guest:   dom.Name,
			Detail:  fmt.Sprintf("disk %s has %d images, but %s", deep[0].Target, len(deep[0].Images()), limit),
			Remedy:  remedy.Message + "; if libvirt fails with 'nesting too deep', shut the guest down first",
			Advised: remedy.Remedies,
		}
		for _, disk := range deep {
			about.Objects = append(about.Objects, disk.Target)
		}
		all = append(all, alarm.DeepChain.Raise(about))
	}
	return all, nil
}

// withDeepChains prefers a guest's status file, which also has the images that its definition does not declare.
func (g Guests) withDeepChains() ([]*domain.Domain, error) {
	all, err := g.defined()
	if err != nil {
		return nil, err
	}
	guests, err := g.running()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(dom *domain.Domain) bool { return len(chain.Deep(dom)) == 0 })
	for _, guest := range guests {
		live, err := g.Status(guest)
		if err != nil || len(chain.Deep(live)) == 0 { // another alarm reports an unreadable file
			continue
		}
		all = slices.DeleteFunc(all, func(dom *domain.Domain) bool { return dom.UUID == live.UUID })
		all = append(all, live)
	}
	return all, nil
}

// shortening returns the least harmful command that shortens the chain of a disk.
func (g Guests) shortening(ctx context.Context, dom *domain.Domain, disk domain.Disk) (api.Text, error) {
	flatten := api.Textf("run %s", api.Advise("virtlvm volume flatten %s", dom.Name+":"+disk.Target))
	stored, err := g.Records.Read(ctx, dom.UUID, "")
	if errors.Is(err, record.ErrNone) {
		return flatten, nil
	}
	if err != nil {
		return api.Text{}, err
	}
	tree, err := record.Snapshots.Read(stored)
	if err != nil {
		return api.Text{}, err
	}
	for _, snap := range tree.Snapshots {
		if tree.Reads(tree.Active[disk.Target], snap.Disks[disk.Target]) {
			return api.Textf("delete %d of its snapshots, such as the oldest with %s",
				len(disk.Images())-chain.PortableDepth, api.Advise("virtlvm snapshot delete %s %s", dom.Name, snap.Name)), nil
		}
	}
	return flatten, nil
}
