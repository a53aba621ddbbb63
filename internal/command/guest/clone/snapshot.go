package clone

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// readSnapshot returns a guest of this host as one of its snapshots has it. Its disks are the frozen layers, which the guest
// may be reading. A writable disk that is not in the snapshot is left out, except for the cloud-init seed.
func (k guestClone) readSnapshot(ctx context.Context, guest, name string) (source, error) {
	present, _, err := k.Local().Find(guest)
	if err != nil {
		return source{}, err
	}
	tree, snap, err := k.findSnapshot(ctx, present, name)
	if err != nil {
		return source{}, err
	}
	old, err := domain.Parse([]byte(snap.Definition))
	if err != nil {
		return source{}, refuse.Undetermined("cannot read the definition in snapshot %q of guest %s: %v", name, guest, err)
	}

	s := source{snapshot: snap}
	chains := map[string][]api.Image{}
	omitted := map[string]string{}
	for _, d := range old.Disks {
		switch {
		case snap.Disks[d.Target] != "":
			for _, layer := range tree.Chain(snap.Disks[d.Target]) {
				chains[d.Target] = append(chains[d.Target], layer.Image)
			}
		case !d.Drive() || d.Role != model.RoleWritable: // it stays as it is
		case d.Serial == seed.Serial && presentSeed(present) != "":
			chains[d.Target] = []api.Image{{Path: presentSeed(present), Format: storage.Raw}}
		default:
			omitted[d.Target] = ""
			s.omitted = append(s.omitted, d.Target)
		}
	}

	s.xml, err = domainedit.WithDrives([]byte(snap.Definition), omitted, true)
	if err != nil {
		return source{}, err
	}
	s.xml, err = domainedit.WithChains(s.xml, present.Name, chains)
	if err != nil {
		return source{}, err
	}
	s.Domain, err = domain.Parse(s.xml)
	return s, err
}

// findSnapshot returns a snapshot whose layers still have its content.
func (k guestClone) findSnapshot(ctx context.Context, guest *domain.Domain, name string) (*chain.Tree, *chain.Snapshot, error) {
	rec, err := k.Records().Read(ctx, guest.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, nil, err
	}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return nil, nil, err
	}
	snap := tree.Find(name)
	if snap == nil {
		return nil, nil, api.Errorf(api.KindNotFound, "guest %s has no snapshot %q; see %s",
			guest.Name, name, api.Advise("virtlvm snapshot list %s", guest.Name))
	}
	if pending := tree.Pending; pending != nil && pending.Op == chain.Delete { // a merge changes the layers of other snapshots too
		return nil, nil, refuse.InUse("snapshot %q of guest %s is being deleted; wait for that, or finish it with %s",
			pending.Snapshot, guest.Name, api.Advise("virtlvm snapshot delete %s %s", guest.Name, pending.Snapshot))
	}
	damage, err := managedlv.SnapshotDamage(ctx, k.Engine, tree, snap)
	if err != nil {
		return nil, nil, err
	}
	if damage != "" {
		return nil, nil, refuse.BadRequest("snapshot %q of guest %s is damaged: %s; clone another one", name, guest.Name, damage)
	}
	return tree, snap, nil
}

// presentSeed returns the path of a guest's cloud-init seed if that is a raw image, and otherwise "".
func presentSeed(guest *domain.Domain) string {
	i := slices.IndexFunc(guest.Disks, func(d domain.Disk) bool { return d.Serial == seed.Serial })
	if i < 0 || guestdisk.FormatOf(guest.Disks[i].Source) != storage.Raw {
		return ""
	}
	return guest.Disks[i].Source.Path
}
