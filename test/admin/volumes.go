package admin

import (
	"fmt"
	"path"
	"slices"

	"virtlvm/internal/api"
)

func volumeActions() map[string]action {
	return map[string]action{
		api.KindVolumeCreate:   {1, func(a *administrator) { a.createVolume() }},
		api.KindVolumeTemplate: {1, (*administrator).template},
		api.KindVolumeAssign:   {1, (*administrator).assign},
		api.KindVolumeResize:   {3, (*administrator).resize},
		api.KindVolumeCompact:  {1, (*administrator).compact},
		api.KindVolumeFlatten:  {2, (*administrator).flatten},
		api.KindVolumeCopy:     {2, (*administrator).copyVolume},
		api.KindVolumeMove:     {2, (*administrator).moveVolume},
		api.KindVolumeSnapshot: {1, (*administrator).snapshotVolume},
		api.KindVolumeExport:   {1, (*administrator).export},
		api.KindVolumeImport:   {1, (*administrator).importFile},
		api.KindVolumePrune:    {2, (*administrator).pruneVolumes},
		api.KindVolumeErase:    {1, (*administrator).erase},
		api.KindVolumeDelete:   {3, func(a *administrator) { a.deleteVolume(pick(a, a.ownVolumes())) }},
	}
}

func (a *administrator) anyFormat() string { return pick(a, []string{"raw", "qcow2"}) }

// rawVolume creates a volume with LVM. It does not choose the content.
func (a *administrator) rawVolume() *disk {
	l := Layer{a.newVolume(), "raw"}
	host := a.anyHost()
	a.lvcreate(host, l.Volume, extent)
	a.run(host, "", "lvchange", "-an", l.Volume)
	a.state = a.driver.Observe()
	c, err := a.state.read(Disk{Layers: []Layer{l}})
	must(err)
	return a.addSpare(l, c)
}

// lvcreate creates an active volume without a boot sector, so that a real guest writes nothing by itself.
func (a *administrator) lvcreate(host, volume string, size int64) {
	if !a.run(host, "", "lvcreate", "-y", "-aey", "-Zy", "-L", fmt.Sprint(size, "b"), "-n", path.Base(volume), path.Dir(volume)) {
		violated("lvcreate failed")
	}
}

// createVolume creates a raw, thick or thin volume.
func (a *administrator) createVolume() (d *disk) {
	args := api.CreateArgs{Volume: a.newVolume(), Size: extent, Format: a.anyFormat()}
	args.Thin = args.Format == "qcow2" && a.chance(50)
	command(a, api.KindVolumeCreate, args, func(r api.VolumeResult, _ api.Command) { d = a.addSpare(Layer{r.Volume, r.Format}, zeros(extent)) })
	return d
}

func (a *administrator) setTemplate(d *disk, on bool) bool {
	args := api.TemplateArgs{Volume: d.top.Volume, Undo: !on}
	if on {
		args.Format = d.top.Format
	}
	return command(a, api.KindVolumeTemplate, args, func(api.TemplateResult, api.Command) { d.template = on })
}

// template makes a template and an overlay on it, or undoes a template.
func (a *administrator) template() {
	d := a.anySpare(func(d *disk) bool { return d.owner == nil })
	if a.setTemplate(d, !d.template); d.template {
		args := api.CreateArgs{Volume: a.newVolume(), Backing: d.top.Volume}
		command(a, api.KindVolumeCreate, args, func(r api.VolumeResult, _ api.Command) { a.addSpare(Layer{r.Volume, r.Format}, d.content) })
	}
}

// assign makes a disk independent, or gives it to any guest.
func (a *administrator) assign() {
	args := api.AssignArgs{Independent: a.chance(50), Label: "data"}
	if !args.Independent {
		args.Guest = a.reachableGuest().name
	}
	args.Volume = a.anyVolume().top.Volume
	a.neutral(api.KindVolumeAssign, args)
}

// idleVolume returns a volume that is usually not in use.
func (a *administrator) idleVolume() *disk {
	d := a.anyVolume()
	if d.owner != nil && a.chance(80) {
		a.stop(d.owner)
	}
	return d
}

func (a *administrator) resize() {
	d := a.anyVolume()
	args, want := api.ResizeArgs{Volume: d.top.Volume, Format: d.top.Format}, d.content+zeros(extent)
	if args.Shrink = d.content.size() > extent && a.chance(50); args.Shrink {
		want = d.content[:len(d.content)-extent/mib]
	}
	args.Size = want.size()
	if len(want)%3 == 0 { // by an amount, without another draw that would change the fixed sequences
		args.Size = extent
		args.Add = !args.Shrink
		args.Subtract = args.Shrink
	}
	command(a, api.KindVolumeResize, args, func(api.VolumeResult, api.Command) { d.content = want })
}

func (a *administrator) compact() {
	d := a.anyVolume()
	a.neutral(api.KindVolumeCompact, api.CompactArgs{Volume: d.top.Volume, Format: d.top.Format})
}

// flatten first creates an overlay if the volume is none.
func (a *administrator) flatten() {
	d := a.anyVolume()
	if chain, _ := a.state.Chain(Disk{Layers: []Layer{d.top}}); len(chain) < 2 {
		g := a.runningGuest()
		if d = a.pushOverlay(g); a.chance(50) {
			a.stop(g)
		}
	}
	a.neutral(api.KindVolumeFlatten, api.FlattenArgs{Volume: d.top.Volume})
}

// copyVolume copies to a new volume, or over another one of the same size.
func (a *administrator) copyVolume() {
	from, to := a.idleVolume(), a.anyVolume()
	args := api.CopyArgs{Source: from.top.Volume, Format: from.top.Format, Destination: a.newVolume(), ToFormat: pick(a, []string{"", a.anyFormat()})}
	if args.Overwrite = to != from && len(to.content) == len(from.content); args.Overwrite {
		args.Destination, args.ToFormat = to.top.Volume, to.top.Format
	}
	copied := command(a, api.KindVolumeCopy, args, func(r api.VolumeResult, _ api.Command) {
		if args.Overwrite {
			to.content = from.content
		} else {
			to = a.addSpare(Layer{r.Volume, r.Format}, from.content)
		}
	})
	// The copy of an overlay depends on its layers, and would keep them from being merged.
	if chain, _ := a.state.Chain(Disk{Layers: []Layer{to.top}}); copied && len(chain) > 1 {
		a.neutral(api.KindVolumeFlatten, api.FlattenArgs{Volume: to.top.Volume})
	}
}

func (a *administrator) moveVolume() {
	a.reachableGuest()
	d := a.anyVolume()
	args := api.MoveArgs{Volume: d.top.Volume, FromFormat: d.top.Format, ToVG: a.otherVG(d.top.Volume), Name: a.newName("v"), Format: pick(a, []string{"", a.anyFormat()})}
	command(a, api.KindVolumeMove, args, func(r api.MoveResult, _ api.Command) {
		to := Layer{r.Disks[0].To, r.Disks[0].Format}
		if a.spare[d.top.Volume] == d {
			delete(a.spare, d.top.Volume)
			a.spare[to.Volume] = d
		}
		d.top = to
	})
}

func (a *administrator) snapshotVolume() {
	d := a.anyVolume()
	args := api.SnapshotArgs{Volume: d.top.Volume, Format: d.top.Format, To: a.newVolume(), ToFormat: a.anyFormat()}
	command(a, api.KindVolumeSnapshot, args, func(api.SnapshotResult, api.Command) { a.addSpare(Layer{args.To, args.ToFormat}, d.content) })
}

func (a *administrator) export() {
	d := a.anyVolume()
	args := api.ExportArgs{Volume: d.top.Volume, Format: d.top.Format, File: path.Join(a.Dir, a.newName("f")), ToFormat: a.anyFormat()}
	command(a, api.KindVolumeExport, args, func(api.SnapshotResult, api.Command) {
		a.files = append(a.files, file{args.File, args.ToFormat, d.content})
		if args.ToFormat == "qcow2" {
			checkOnlyImage(args.File)
		}
	})
}

func (a *administrator) importFile() {
	if len(a.files) == 0 {
		if a.export(); len(a.files) == 0 {
			return
		}
	}
	f := pick(a, a.files)
	args := api.ImportArgs{Source: f.path, Format: f.format, Volume: a.newVolume(), Thin: a.chance(30)}
	if len(a.spare)%2 == 1 { // without another draw that would change the fixed sequences
		a.refreshTemplate(args, f, a.files[0])
		return
	}
	command(a, api.KindVolumeImport, args, func(r api.VolumeResult, _ api.Command) { a.addSpare(Layer{r.Volume, r.Format}, f.content) })
}

// erase erases a raw disk, or a volume that no guest has had.
func (a *administrator) erase() {
	d := a.idleVolume()
	if d.top.Format != "raw" {
		d = a.anySpare(func(d *disk) bool { return d.owner == nil })
	}
	command(a, api.KindVolumeErase, api.EraseArgs{Volume: d.top.Volume}, func(r api.EraseResult, _ api.Command) {
		if _, err := a.state.open(d.top); err == nil && d.top.Format == "qcow2" { // a thin volume gets an empty image
			d.content = zeros(d.content.size())
			return
		}
		d.top.Format, d.content = "raw", zeros(r.Size)
	})
}

// deleteVolume may name any volume, because the command must refuse those that are still needed. It cannot know the
// definitions of a host that is down.
func (a *administrator) deleteVolume(name string) bool {
	a.recoverHost()
	return command(a, api.KindVolumeDelete, api.DeleteArgs{Volume: name}, func(api.EraseResult, api.Command) {
		if a.state.Volumes[name] != nil {
			violated("volume.delete succeeded, but the volume exists: %s", name)
		}
		delete(a.kept, name)
		delete(a.spare, name)
	})
}

// pruneVolumes deletes the leftovers. The checks that follow find any volume that a disk or a snapshot still needed.
func (a *administrator) pruneVolumes() {
	a.recoverHost()
	if a.chance(50) {
		a.moveVolume()
	}
	args := api.PruneArgs{VG: pick(a, []string{"", "", a.VGs[0]})}
	command(a, api.KindVolumePrune, args, func(r api.PruneResult, _ api.Command) {
		for _, name := range r.Deleted {
			if a.state.Volumes[name] != nil {
				violated("volume.prune succeeded, but a volume exists: %s", name)
			}
			if d := a.spare[name]; d != nil && !d.isLeftover && !a.hostile {
				violated("volume.prune deleted an unattached disk: %s", name)
			}
			delete(a.kept, name)
			delete(a.spare, name)
		}
	})
}

// dependents returns the disks that read a volume.
func (a *administrator) dependents(volume string) (all []*disk) {
	add := func(disks map[string]*disk) {
		for _, key := range keys(disks) {
			if chain, _ := a.state.Chain(Disk{Layers: []Layer{disks[key].top}}); slices.ContainsFunc(chain, func(l Layer) bool { return l.Volume == volume }) {
				all = append(all, disks[key])
			}
		}
	}
	add(a.spare)
	for _, g := range a.guests {
		add(g.disks)
	}
	return all
}
