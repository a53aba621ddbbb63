package savedmemory

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/saveimage"
)

const (
	// restoreLife is how long the prepare hook may take to follow the restore hook. libvirt can give up in between without a call.
	restoreLife = time.Minute
	peerTimeout = 5 * time.Second
	manual      = "/usr/share/doc/virtlvm/reference/saved-guests.md"
)

// restore is an allowed call of the restore hook.
type restore struct {
	images   []image // more than one only if restores of the guest overlap
	stamp    string  // in the XML of the call
	open     bool    // libvirt keeps the images open for as long as it restores them
	answered int64   // uptime in milliseconds
}

// openImages returns the restore from the images of the guest that libvirt has open, if any.
func (g *Guard) openImages(ctx context.Context, call api.HookCall) (r restore, _ error) {
	files, err := saveimage.Find(ctx, g.Proc, call.Stamp.LibvirtdPID, call.UUID)
	if err != nil {
		return r, api.Errorf(api.KindUnknown, "cannot identify its saved memory: %v; check for a file system that hangs, and try again", err)
	}
	for _, file := range files {
		stamp, err := domain.StampOf(file.XML)
		if err != nil {
			return r, api.Errorf(api.KindBadRequest, "cannot identify the saved memory in %s: %v", file.Path, err)
		}
		managed := file.Modified.Equal(g.managedSaveTime(call.Guest))
		r.images = append(r.images, image{guest: call.UUID, stamp: stamp, modified: file.Modified, managed: managed})
		r.open = r.open || !file.Piped
	}
	return r, nil
}

// managedSaveTime returns when a guest's managed-save image was written, or the zero time.
func (g *Guard) managedSaveTime(guest string) time.Time {
	info, err := os.Stat(filepath.Join(g.ManagedSave, filepath.Base(guest)+".save"))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Restoring implements lifecycle.Memory.
func (g *Guard) Restoring(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if err := g.admit(ctx, call, d); err != nil && g.e.Resolver.UsesManaged(ctx, d) {
		return err
	}
	return nil
}

// admit identifies the image of a restore hook, and remembers it for the prepare hook.
func (g *Guard) admit(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	r, err := g.openImages(ctx, call)
	if err != nil {
		return err
	}
	r.stamp, err = domain.StampOf(call.XML)
	if err != nil {
		return err
	}
	if len(r.images) == 0 {
		modified := g.managedSaveTime(call.Guest)
		r.images = []image{{guest: d.UUID, stamp: r.stamp, modified: modified, managed: !modified.IsZero()}}
	}
	if !r.images[0].managed { // the prepare hook checks the last holder for a managed save
		if err := g.checkUnlocked(ctx, d, r.images); err != nil {
			return err
		}
	}
	r.answered = g.e.UptimeMillis()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.restores[d.UUID] = r
	return nil
}

// checkUnlocked refuses an image before its volumes are locked, which would replace their last holder.
func (g *Guard) checkUnlocked(ctx context.Context, d *domain.Domain, images []image) error {
	found, err := g.e.Resolver.Next(ctx, g.e.Resolver.Walks(d))
	if err != nil {
		return err
	}
	for _, disk := range found {
		if !disk.Managed || disk.Need.Role != model.RoleWritable {
			continue
		}
		v := disk.Need.Volume
		if _, err := g.check(d, images, v); err != nil {
			if held := g.e.Commands.FreeFor(ctx, d.UUID, v, model.RoleWritable); api.KindOf(held) == api.KindHeld {
				return held
			}
			return err
		}
	}
	return nil
}

// check refuses images that must not resume on a volume, and reports whether they are proven to match it.
func (g *Guard) check(d *domain.Domain, images []image, v model.Volume) (verified bool, _ error) {
	if v.HasTag(model.TagAnyMemory) {
		return false, nil
	}
	verified = true
	for _, im := range images {
		advice := adviceFor(im, d.Name)
		result := judge(im, markOf(v), g.runs.get(d.UUID).Since)
		if result == outdated {
			return false, outdatedOn(v, advice)
		}
		if result == ambiguous {
			return false, api.Errorf(api.KindInUse, "its saved memory may be outdated: the image has neither the stamp nor the file "+
				"time of the save that left %s; %s (see %s)", v.Name(), advice, manual)
		}
		if result == unrecorded && g.taggable(v) {
			return false, api.Errorf(api.KindInUse, "its saved memory may be outdated: no save has left %s, so it is another volume, "+
				"the guest ran on after a memory snapshot, or the save was not recorded; %s (see %s)", v.Name(), advice, manual)
		}
		verified = verified && result == matching
	}
	return verified, nil
}

func adviceFor(im image, guest string) api.Text {
	if im.managed {
		return api.Textf("run %s and start the guest again", api.Advise("virsh managedsave-remove %s", guest))
	}
	return api.Text{Message: "restore the image of the latest save or a copy by 'cp -p', or start the guest without one"}
}

func outdatedOn(v model.Volume, advice api.Text) error {
	return api.Errorf(api.KindInUse, "its saved memory is outdated: %s has been open for writing since, and resuming "+
		"would corrupt it; %s (see %s)", v.Name(), advice, manual)
}

func (g *Guard) takeRestore(uuid string) (restore, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, found := g.restores[uuid]
	delete(g.restores, uuid)
	return r, found
}

// Reverting implements lifecycle.Memory. libvirt calls no restore hook for a revert.
func (g *Guard) Reverting(ctx context.Context, call api.HookCall) bool {
	g.mu.Lock()
	announced, found := g.restores[call.UUID]
	g.mu.Unlock()
	if found && !announced.expired(call) {
		return false
	}
	files, err := saveimage.Find(ctx, g.Proc, call.Stamp.LibvirtdPID, call.UUID)
	tolerate.Log(ctx, "search for the memory file of a snapshot", err) // the start is then judged like any other
	ofSnapshots := domain.SnapshotMemoryFiles(filepath.Join(g.ManagedSave, "../snapshot", filepath.Base(call.Guest)))
	return slices.ContainsFunc(files, func(file saveimage.File) bool { return slices.Contains(ofSnapshots, file.Path) })
}

func (r restore) expired(prepare api.HookCall) bool {
	return prepare.Stamp.UptimeMillis-r.answered > restoreLife.Milliseconds()
}

// imagesOfStart returns the images from which the guest of a prepare hook resumes, or none if it boots.
func (g *Guard) imagesOfStart(ctx context.Context, call api.HookCall) ([]image, error) {
	announced, found := g.takeRestore(call.UUID)
	stamp, err := domain.StampOf(call.XML)
	if err != nil || !found && stamp == "" {
		return nil, err
	}
	// libvirt calls no restore hook when it reverts to a snapshot with a memory file.
	now, err := g.openImages(ctx, call)
	if err != nil || len(now.images) > 0 {
		return now.images, err
	}
	if announced.open || announced.stamp != stamp || announced.expired(call) {
		return nil, nil
	}
	return announced.images, nil
}

// checkLocked decides a restore by the marks as they are under the guest's locks.
func (g *Guard) checkLocked(ctx context.Context, d *domain.Domain, images []image) error {
	own := slices.DeleteFunc(g.writerHolds(d.UUID), func(h model.Hold) bool { return h.Role != model.RoleWritable })
	vols, err := g.current(ctx, own)
	if err != nil {
		return err
	}
	var doubtful []string
	for _, v := range vols {
		verified, err := g.check(d, images, v)
		if err != nil {
			return err
		}
		if !verified {
			doubtful = append(doubtful, v.Name())
		}
	}
	if err := g.checkLatestRun(ctx, d, images, vols); err != nil {
		return err
	}
	if len(doubtful) > 0 {
		g.e.Health.Event(api.EventGuest, d.Name, fmt.Sprintf("warning: guest %s resumes from saved memory that cannot be verified "+
			"against %s; if its disks were written after the save, destroy it and check them", d.Name, strings.Join(doubtful, ", ")))
	}
	return nil
}
