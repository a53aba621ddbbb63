package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
)

// A managed-save image is valid only until somebody else locks the guest's disks. A start is therefore checked before
// it acquires them: a refusal afterwards would already have changed their last holder.

// savedTimeout bounds a start's wait for the answer of a host that may have an image.
const savedTimeout = 5 * time.Second

// savedQuery is the request of callSaved.
type savedQuery struct {
	UUID    string   `json:"uuid"`
	Volumes []string `json:"volumes,omitempty"` // that the guest writes, as VG/LV
}

// savedAnswer names a guest whose image a start would invalidate, if there is one.
type savedAnswer struct {
	Guest  string `json:"guest,omitempty"`
	Volume string `json:"volume,omitempty"` // set if it is another guest than the one that starts
}

// image returns the modification time of a guest's managed-save image in nanoseconds, or 0 if there is none.
func (f *files) image(dom *domain.Domain) (stamp int64, err error) {
	const incomplete = "LibvirtQemudPart" // the magic while libvirt writes an image; it never resumes from that
	if dom == nil {
		return 0, nil
	}
	file, err := os.Open(f.imagePath(dom.Name))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	var info fs.FileInfo
	if err == nil {
		defer file.Close()
		info, err = file.Stat()
	}
	if err != nil {
		return 0, undetermined("cannot determine whether guest %s has a managed-save image on %s: %v", dom.Name, f.host, err)
	}
	//nolint:errcheck // an unreadable image counts as present
	if magic, _ := io.ReadAll(io.LimitReader(file, int64(len(incomplete)))); string(magic) == incomplete {
		return 0, nil
	}
	return info.ModTime().UnixNano(), nil
}

// imageOf reports whether this host has an image of a guest, and whether the guest has been started since. g is nil for
// an unregistered guest.
func (r *Registry) imageOf(dom *domain.Domain, g *registration.Guest) (exists, outdated bool, err error) {
	stamp, err := r.files.image(dom)
	if stamp == 0 || g == nil {
		return stamp != 0, false, err
	}
	n := r.notes.get(dom.UUID)
	if n.ID != g.ID {
		n = note{}
	}
	return true, stamp == n.Spent || g.Run.Host.Name != r.engine.Host && g.Run.Serial > n.Serial, nil
}

// runWithImage returns the run as the presence or absence of a valid image on this host requires it.
func (r *Registry) runWithImage(dom *domain.Domain, g *registration.Guest) registration.Run {
	run := g.Run
	switch exists, outdated, err := r.imageOf(dom, g); {
	case err != nil, run.Open:
	case exists && !outdated:
		if run.SavedOn() == "" || run.Serial > 0 { // several hosts can have images from before the registration
			run.Save(r.engine.Host)
		}
	case run.SavedOn() == r.engine.Host:
		run.Unsave()
	}
	return run
}

// Preparing implements lifecycle.Registry. It refuses a start that would invalidate a managed-save image, or resume from
// an outdated one.
func (r *Registry) Preparing(ctx context.Context, dom *domain.Domain, images []inventory.Image) error {
	if err := r.CheckNotDeleted(dom.UUID); err != nil {
		return err
	}
	if slices.ContainsFunc(images, func(im inventory.Image) bool { return im.Managed }) {
		if err := r.CheckMember(ctx); err != nil {
			return err
		}
	}
	q := savedQuery{UUID: dom.UUID}
	var disks []model.Volume
	var g *registration.Guest
	for _, im := range images {
		switch v := im.Need.Volume; {
		case !im.Managed || v.VG == "":
		case v.LV == model.RecordLV(dom.UUID):
			if r.reread(ctx, dom.UUID); r.memory(dom.UUID).entry.Guest == nil {
				r.Scan(ctx, v.VG)
			}
			g = r.memory(dom.UUID).entry.Guest
		case im.Need.Role == model.RoleWritable:
			disks, q.Volumes = append(disks, v), append(q.Volumes, v.Name())
		}
	}
	r.recoverLater(dom.UUID, disks)
	resumes, err := r.checkImage(ctx, dom, g)
	if err != nil || resumes || len(disks) == 0 || r.memory(dom.UUID).restart != nil {
		return err
	}
	hosts := r.lastUsers(ctx, disks)
	if err := r.recallTPM(ctx, dom, hosts); err != nil {
		return err
	}
	hosts = append(hosts, r.engine.Host)
	return cmp.Or(env.Map(hosts, func(host string) error {
		a, unread := r.askSaved(ctx, host, dom.Name, q)
		tolerate.Log(ctx, "ask a host about managed-save images", unread) // a failed host must not keep its guests from starting
		return a.refusal(host)
	})...)
}

// checkImage decides a start by this host's image and by the record, which may be nil.
func (r *Registry) checkImage(ctx context.Context, dom *domain.Domain, g *registration.Guest) (resumes bool, err error) {
	exists, outdated, err := r.imageOf(dom, g)
	switch {
	case outdated:
		return false, inUse("its managed-save image on %s is outdated, because the guest has been started since, and resuming from it would corrupt the disks; "+
			"run 'virsh managedsave-remove %s' there, then start it again", r.engine.Host, dom.Name)
	case err != nil, exists, g == nil, r.memory(dom.UUID).restart != nil:
		return exists, err
	}
	host := g.Run.SavedOn()
	if host == "" || host == r.engine.Host {
		return false, nil
	}
	a, err := r.askSaved(ctx, host, dom.Name, savedQuery{UUID: dom.UUID})
	if err != nil {
		return false, undetermined("it has a managed-save image on %s, which does not respond; start it there when that host is back, "+
			"or boot it without its saved memory with 'virtlvm guest start %s --discard-saved'", host, dom.Name)
	}
	return false, a.refusal(host)
}

func (a savedAnswer) refusal(host string) error {
	switch {
	case a.Guest == "":
		return nil
	case a.Volume != "":
		return inUse("guest %s has a managed-save image on %s, which writing to %s would invalidate; start and shut down that guest, or run 'virsh managedsave-remove %[1]s' there", a.Guest, host, a.Volume)
	}
	return inUse("it has a managed-save image on %s; resume it with 'virtlvm guest start %s', or add --discard-saved to boot it without its saved memory", host, a.Guest)
}

// lastUsers returns the other live hosts that can have a valid image of a guest with these disks. Such a host was the
// last to hold all of them, so one lease is enough.
func (r *Registry) lastUsers(ctx context.Context, disks []model.Volume) []string {
	for _, v := range disks {
		if _, history := r.engine.Locks.For(v.VG).(locking.OwnerHistory); !history || !v.HasLock() || v.LockLV != v.ID.LV {
			continue
		}
		host, err := r.LastHolder(ctx, v)
		if err != nil {
			tolerate.Log(ctx, "read the last holder of a lock", err) // all hosts are asked instead
			break
		}
		if host != "" && slices.Contains(r.hosts.others(ctx, v.VG, recent), host) {
			return []string{host}
		}
		return nil
	}
	return r.otherHosts(ctx, disks[0].VG)
}

func (r *Registry) askSaved(ctx context.Context, host, name string, q savedQuery) (a savedAnswer, err error) {
	if host == r.engine.Host {
		return r.answerSaved(ctx, host, q)
	}
	ctx, cancel := context.WithTimeout(r.engine.Branch(ctx, "images of "+host), savedTimeout)
	defer cancel()
	if a, err = callSaved.Do(ctx, r.engine.Remote, host, q); api.Outdated(err) {
		var there api.GuestAnswer
		if there, err = api.CallGuest.Do(ctx, r.engine.Remote, host, api.GuestQuery{UUID: q.UUID}); there.Saved {
			a.Guest = name
		}
	}
	return a, err
}

// answerSaved answers callSaved.
func (r *Registry) answerSaved(ctx context.Context, _ string, q savedQuery) (savedAnswer, error) {
	entries, err := os.ReadDir(r.files.saved)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return savedAnswer{}, undetermined("cannot list the managed-save images: %v", err)
	}
	for _, entry := range entries {
		name, isImage := strings.CutSuffix(entry.Name(), imageSuffix)
		local, err := r.files.readFile(name)
		if !isImage || err != nil { // libvirt cannot resume a guest without a definition
			continue
		}
		a, dom := savedAnswer{Guest: name}, local.domain
		if dom.UUID != q.UUID {
			if a.Volume = r.firstUsed(dom, q.Volumes); a.Volume == "" {
				continue
			}
		}
		r.reread(ctx, dom.UUID)
		if exists, outdated, err := r.imageOf(dom, r.memory(dom.UUID).entry.Guest); err != nil {
			return savedAnswer{}, err
		} else if exists && !outdated {
			return a, nil
		}
	}
	return savedAnswer{}, nil
}

// firstUsed returns one of the volumes that a guest uses, or "".
func (r *Registry) firstUsed(dom *domain.Domain, volumes []string) string {
	for _, disk := range dom.Disks {
		for _, im := range disk.Images() {
			//nolint:errcheck // the start reports an unresolved source
			if ref, isLV, _ := r.Resolver.Resolve(im.Source); isLV && slices.Contains(volumes, ref.String()) {
				return ref.String()
			}
		}
	}
	return ""
}

// dropOutdatedImage removes an image that would keep a guest from starting on this host or migrating to it. Besides the
// record, the disks must show that it is useless. It must be called without the guest's turn.
func (r *Registry) dropOutdatedImage(ctx context.Context, e registration.Entry) error {
	local, err := r.files.read(e.UUID, e.Name)
	if err != nil || r.inTransition(e.UUID) {
		return err
	}
	if _, outdated, err := r.imageOf(local.domain, e.Guest); !outdated {
		return err
	}
	images, unread := r.engine.Resolver.Next(ctx, r.engine.Resolver.Walks(local.domain))
	tolerate.Log(ctx, "read the disks of a saved guest", unread) // without them, the image stays
	heldElsewhere := func(im inventory.Image) bool {
		if !im.Managed || im.Need.Role != model.RoleWritable {
			return false
		}
		host, err := r.LastHolder(ctx, im.Need.Volume)
		tolerate.Log(ctx, "read the last holder of a lock", err) // without it, the image stays
		return host != ""
	}
	if !e.Guest.Run.Open && !slices.ContainsFunc(images, heldElsewhere) {
		return fmt.Errorf("its managed-save image on this host is outdated; remove it with 'virsh managedsave-remove %s'", local.domain.Name)
	}
	if err := r.Libvirt.RemoveManagedSave(ctx, e.UUID); err != nil {
		return err
	}
	r.engine.Health.Event(api.EventGuest, e.Name, fmt.Sprintf("removed the outdated managed-save image of %s, which has been started on %s since", e.Name, e.Guest.Run.Host.Name))
	return nil
}

// DiscardSaved removes the managed-save images of a stopped guest from the given hosts. An image on any other host is
// never resumed once the guest has started.
func (r *Registry) DiscardSaved(ctx context.Context, uuid string, hosts []string) error {
	for _, host := range hosts {
		var err error
		if q := (savedQuery{UUID: uuid}); host == r.engine.Host {
			_, err = r.answerDiscard(ctx, host, q)
		} else {
			err = callDiscard.Send(ctx, r.engine.Remote, host, q)
		}
		if err != nil {
			return inUse("cannot remove its managed-save image on %s (%s); run 'virsh managedsave-remove %s' there", host, executor.PeerMessage(err), uuid)
		}
	}
	r.reread(ctx, uuid)
	if g := r.memory(uuid).entry.Guest; g == nil || g.Run.SavedOn() == "" {
		return nil
	}
	err := r.Change(ctx, uuid, func(g *registration.Guest) error {
		if g.Run.SavedOn() != "" { // an empty run makes the image outdated, and is not restarted
			g.Run.Begin(registration.Host{Name: r.engine.Host})
			g.Run.Close(registration.EndStopped)
		}
		return nil
	})
	if r.reread(ctx, uuid); r.memory(uuid).entry.Guest != nil && r.memory(uuid).entry.Guest.Run.SavedOn() == "" {
		return nil // the image's host may have been faster
	}
	return err
}

// answerDiscard answers callDiscard.
func (r *Registry) answerDiscard(ctx context.Context, _ string, q savedQuery) (none struct{}, err error) {
	if err := checkUUID(q.UUID); err != nil {
		return none, err
	}
	if err := r.Libvirt.RemoveManagedSave(ctx, q.UUID); err != nil && api.KindOf(err) != api.KindNotFound {
		return none, inUse("%v", err)
	}
	// Storing this now keeps the record's lock free for the start that follows.
	r.logFailure(q.UUID, r.Refresh(ctx, q.UUID))
	return none, nil
}
