package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// With --keep-disks, a restore defines a guest on its Remains. Its steps are those of any other, except that it supersedes nothing,
// copies only the disks without a survivor, and writes the NVRAM and TPM state before the commit point: with no incomplete volume to
// stop it, the guest can start as soon as it is defined and the command has lost its locks.

// planRemains finds what is left of a guest that no live host has. It returns the backup without the disks that the guest keeps.
func (k restorer) planRemains(ctx context.Context, a api.BackupRestoreArgs, p *plan, b backupdir.Backup) (backupdir.Backup, error) {
	exists := p.Current != "" || len(p.Elsewhere) > 0 || k.Registry.Registered(p.UUID)
	if exists && a.KeepDisks {
		return b, refuse.InUse("guest %s exists, so --keep-disks has nothing to define; see %s",
			p.Name, api.Advise("virtlvm guest show %s", p.Name))
	}
	if exists || p.New {
		return b, nil
	}

	definition, _, err := k.repo(*p).Guest(ctx, b.Manifest)
	if err != nil {
		return b, refuse.TimeoutAsRefusal(err)
	}
	p.Remains, err = FindRemains(ctx, k.Deps, b.Manifest, definition)
	if err != nil || !a.KeepDisks {
		return b, err
	}

	*p = p.keepingDisks()
	b = p.withoutKept(b)
	if err := k.checkKeepable(ctx, *p, b); err != nil {
		return b, api.Errorf(api.KindOf(err), "cannot define guest %s on its volumes: %v", p.Name, err)
	}
	return b, nil
}

// keepingDisks returns the plan that leaves the surviving disks alone.
func (p plan) keepingDisks() plan {
	p.KeepDisks = true
	p.Excluded = slices.Concat(p.Excluded, p.Remains.Detached)
	for _, s := range p.Remains.Disks {
		p.Excluded = append(p.Excluded, s.Target)
	}
	p.Excluded = api.SortedSet(p.Excluded)
	p.Disks = slices.DeleteFunc(slices.Clone(p.Disks), func(d disk) bool { return slices.Contains(p.Excluded, d.Target) })
	return p
}

// checkKeepable verifies that this host can use the surviving disks, and that no host has the others, which are those in b.
func (k restorer) checkKeepable(ctx context.Context, p plan, b backupdir.Backup) error {
	var missing []string
	for _, c := range b.Chains {
		if managedlv.VGOf(c.Source) != "" {
			missing = append(missing, c.Source)
		}
	}
	if _, err := loss.Assess(ctx, k.Deps, p.UUID, missing); err != nil {
		return err
	}
	if p.Remains.Doubt != "" {
		return refuse.InUse("%s; see %s, or omit --keep-disks to get the data of the backup",
			p.Remains.Doubt, api.Advise("virtlvm volume list"))
	}
	if len(p.Remains.Disks) == 0 {
		return api.NewError(api.KindNotFound, "none of them is left and unused; omit --keep-disks to get the data of the backup")
	}

	for _, s := range p.Remains.Disks {
		v, err := managedlv.LookupPlanned(ctx, k.Engine, s.Volume.Name, s.Volume.Volume)
		if err != nil {
			return err
		}
		if err := k.Locking().UnlessRetained(ctx, v, k.Sources().Readable(ctx, v, false)); err != nil {
			return err
		}
		for _, image := range s.Chain {
			if image.Encryption.Format == "" {
				continue
			}
			if _, err := k.Virt.SecretUUID(ctx, image.Encryption); err != nil {
				return refuse.BadRequest("%s is encrypted, and its libvirt secret must be defined on %s: %v", image.Path, k.Host, err)
			}
		}
	}
	return nil
}

// copiesNothing reports whether all disks of the guest have survived.
func (p plan) copiesNothing() bool { return p.KeepDisks && len(p.Disks) == 0 }

// kept returns the survivors that the guest uses as they are. Without --keep-disks, they are those that the backup has left out.
func (p plan) kept() []survivor {
	return slices.DeleteFunc(slices.Clone(p.Remains.Disks), func(s survivor) bool {
		return s.Chain == nil || !slices.Contains(p.Excluded, s.Target)
	})
}

func (p plan) keeps(target string) bool {
	return slices.ContainsFunc(p.kept(), func(s survivor) bool { return s.Target == target })
}

func (p plan) keptNames() []string { return volumesOf(p.kept()) }

// lacking returns the targets of the disks whose content the guest would have needed from the backup.
func (p plan) lacking() []string {
	if !p.KeepDisks {
		return p.Excluded
	}
	return slices.DeleteFunc(slices.Clone(p.Excluded), func(target string) bool {
		return p.keeps(target) || slices.Contains(p.Remains.Detached, target)
	})
}

// withoutKept returns a backup with only the chains that are to be copied.
func (p plan) withoutKept(b backupdir.Backup) backupdir.Backup {
	b.Chains = slices.DeleteFunc(slices.Clone(b.Chains), func(c backupdir.Chain) bool { return slices.Contains(p.Excluded, c.Target) })
	return b
}

// withKeptDisks points a definition at the newest volumes of the kept disks, and declares their chains.
func (p plan) withKeptDisks(doc []byte) (_ []byte, err error) {
	disks := map[string]domainedit.Disk{}
	chains := map[string][]api.Image{}
	for _, s := range p.kept() {
		if s.Added {
			doc, err = domainedit.WithAddedDisk(doc, s.Target)
			if err != nil {
				return nil, err
			}
		}
		disks[s.Target] = domainedit.Disk{Device: s.Chain[0].Path, Format: s.Chain[0].Format, Size: s.Size}
		chains[s.Target] = s.Chain
	}
	if len(disks) == 0 {
		return doc, nil
	}

	doc, err = domainedit.WithChains(doc, p.Name, chains)
	if err != nil {
		return nil, err
	}
	return domainedit.WithSources(doc, disks)
}

// preferSurvivingState replaces the NVRAM and TPM state of a backup with any later state on this host. 'virsh undefine' may have left
// it in place, and 'guest delete' in the directory of kept state.
func (k restorer) preferSurvivingState(g *guest, m backupdir.Manifest) error {
	keptDir := k.Registry.States().KeptDir(g.dom.UUID, g.dom.Name)
	for _, l := range gueststate.Locations(g.dom, k.Resolver) {
		newest := m.Created
		for _, path := range []string{filepath.Join(keptDir, l.Name), k.Resolver.Root + l.Path} {
			modified, err := gueststate.Modified(path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("cannot check the %s state in %s: %w", l.Name, path, err)
			}
			if !modified.After(newest) {
				continue
			}
			newest = modified
			g.state[l.Path], err = gueststate.Capture(path)
			if err != nil {
				return err
			}
		}
		if newest.Equal(m.Created) && g.state[l.Path].Exists() {
			g.oldState = append(g.oldState, strings.ToUpper(l.Name))
		}
	}
	return nil
}

// lockKept keeps the surviving disks as they are until the guest is defined on them.
func (k restorer) lockKept(ctx context.Context, w activation.Owner, p plan) error {
	for _, s := range p.kept() {
		v, err := k.Engine.Acquire(ctx, w, s.Volume.Name, model.RoleWritable)
		if err != nil {
			return err
		}
		if err := managedlv.Unreplaced(v, s.Volume.Volume); err != nil {
			return err
		}
		isTaken := slices.ContainsFunc(k.Engine.Describe(ctx, v, "").Uses, func(u api.VolumeUse) bool { return u.UUID != p.UUID })
		if isTaken || !startable(v) {
			return refuse.InUse("another command has changed %s; repeat the restore", v.Name())
		}
	}
	return nil
}

// prepareKept precedes the definition of a guest that keeps its disks.
func (k restorer) prepareKept(ctx context.Context, w activation.Owner, p plan) error {
	if !p.KeepDisks {
		return nil
	}
	for _, s := range p.kept() {
		if !k.Locking().Holds(w, model.Volume{ID: s.Volume.Volume}) { // holds end with a reboot
			return refuse.InUse("the command was interrupted, and %s may have changed since; repeat it", s.Volume.Name)
		}
	}
	return k.restoreState(ctx, w.Key, p)
}

// installKept is Install for a guest without new volumes. No output shows that it has been done, so it may be repeated after the
// guest has run, and must then change nothing.
func (k restorer) installKept(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	notes := k.notes(ctx, p, w.Key)
	if k.Registry.Registered(p.UUID) {
		notes.Add("it is registered")
		return notes, nil
	}
	registered, err := k.newGuest(p).RegisterIfPossible(ctx, w)
	return append(notes, registered...), err
}
