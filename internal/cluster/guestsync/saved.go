package guestsync

import (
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
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// A managed-save image is valid only until somebody else locks the guest's disks. A start is therefore checked before
// it acquires them: a refusal afterwards would already have changed their last holder.

// savedTimeout bounds a start's wait for the answer of a host that may have an image.
const savedTimeout = 5 * time.Second

// savedQuery is the request of callSaved and callDiscard.
type savedQuery struct {
	UUID    string   `json:"uuid"`
	Volumes []string `json:"volumes,omitempty"` // that the guest writes, as VG/LV
}

// savedAnswer names a guest whose image a start would invalidate, if there is one.
type savedAnswer struct {
	Guest  string `json:"guest,omitempty"`
	Volume string `json:"volume,omitempty"` // set if it is another guest than the one that starts
}

// image returns the modification time of a guest's managed-save image in nanoseconds, or 0 if there is none. dom may be nil.
func (f *files) image(dom *domain.Domain) (modified int64, err error) {
	if dom == nil {
		return 0, nil
	}
	modified, err = imageTime(f.imagePath(dom.Name))
	if err != nil {
		return 0, undetermined("cannot determine whether guest %s has a managed-save image on %s: %v", dom.Name, f.host, err)
	}
	return modified, nil
}

// imageTime returns the modification time of a managed-save image in nanoseconds, or 0 if it is missing or incomplete.
func imageTime(path string) (int64, error) {
	const incomplete = "LibvirtQemudPart" // the magic while libvirt writes an image; it never resumes from that

	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}

	magic, _ := io.ReadAll(io.LimitReader(file, int64(len(incomplete)))) //nolint:errcheck // an unreadable image counts as present
	if string(magic) == incomplete {
		return 0, nil
	}
	return info.ModTime().UnixNano(), nil
}

// imageOf reports whether this host has an image of a guest, and whether the guest has been started since. guest is nil
// for an unregistered guest, whose image is never known to be outdated.
func (r *Registry) imageOf(dom *domain.Domain, guest *registration.Guest) (exists, outdated bool, err error) {
	modified, err := r.files.image(dom)
	if err != nil {
		return false, false, err
	}
	if modified == 0 {
		return false, false, nil
	}
	if guest == nil {
		return true, false, nil
	}

	noted := r.notes.get(dom.UUID)
	if noted.ID != guest.ID { // it is about another registration
		noted = note{}
	}
	startedHere := modified == noted.Spent
	startedElsewhere := guest.Run.Host.Name != r.engine.Host && guest.Run.Serial > noted.Serial
	return true, startedHere || startedElsewhere, nil
}

// runWithImage returns the run as the presence or absence of a valid image on this host requires it. An open run stays
// as it is, and so does any run if the image cannot be read.
func (r *Registry) runWithImage(dom *domain.Domain, guest *registration.Guest) registration.Run {
	run := guest.Run
	exists, outdated, err := r.imageOf(dom, guest)
	if err != nil || run.Open {
		return run
	}

	// Several hosts can have images from before the registration. The first one that is recorded stays.
	savedBeforeRegistration := run.SavedOn() != "" && run.Serial == 0
	valid := exists && !outdated
	switch {
	case valid && !savedBeforeRegistration:
		run.Save(r.engine.Host)
	case !valid && run.SavedOn() == r.engine.Host:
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
	if err := r.checkNotLeavingDevice(ctx, dom.UUID, images); err != nil {
		return err
	}
	if slices.ContainsFunc(images, func(image inventory.Image) bool { return image.Managed }) {
		if err := r.CheckMember(ctx); err != nil {
			return err
		}
	}

	var guest *registration.Guest // nil unless it is registered
	var disks []model.Volume      // that it writes
	registered := false           // even if its record is unreadable
	for _, image := range images {
		volume := image.Need.Volume
		if !image.Managed || volume.VG == "" {
			continue
		}
		if volume.LV == model.RecordLV(dom.UUID) {
			guest = r.readRegistration(ctx, dom.UUID, volume.VG)
			registered = true
		} else if image.Need.Role == model.RoleWritable {
			disks = append(disks, volume)
		}
	}
	r.recoverLater(dom.UUID, disks)

	resumes, err := r.checkImage(ctx, dom, guest)
	if err != nil {
		return err
	}
	if resumes || len(disks) == 0 || r.Restarting(dom.UUID) {
		return nil
	}

	users, holder := r.lastUsers(ctx, disks)
	if err := r.checkImagesOn(ctx, append(users, r.engine.Host), dom, disks); err != nil {
		return err
	}
	if registered {
		return nil
	}
	if err := r.checkReportedImage(ctx, dom, holder); err != nil {
		return err
	}
	return r.states.Preparing(ctx, dom, disks)
}

// readRegistration reads the record of a guest in a VG, which it scans if necessary. It returns nil if the record has never
// been readable.
func (r *Registry) readRegistration(ctx context.Context, uuid, vg string) *registration.Guest {
	r.reread(ctx, uuid)
	if r.memory(uuid).entry.Guest == nil {
		r.Scan(ctx, vg)
	}
	return r.memory(uuid).entry.Guest
}

// checkImagesOn refuses a start if one of the hosts has a valid image of the guest, or of another that uses one of its disks.
// It also does if this host cannot tell.
func (r *Registry) checkImagesOn(ctx context.Context, names []string, dom *domain.Domain, disks []model.Volume) error {
	group := hosts.Group{Self: r.engine.Host, Names: names, Timeout: savedTimeout}
	query := savedQuery{UUID: dom.UUID, Volumes: model.Names(disks)}
	answers, missing := hosts.Ask(ctx, group, r.engine.Remote.Impatient().Branching("images of"), callSaved, r.answerSaved, query)
	missing.Log(ctx, "ask a host about managed-save images") // a failed host must not keep its guests from starting
	for _, answer := range answers {
		if refusal := answer.Value.refusal(answer.Host); refusal != nil {
			return refusal
		}
	}
	return missing.Of(r.engine.Host)
}

// checkImage decides a start by this host's image and by the record, which may be nil. It reports whether the start
// resumes from an image.
func (r *Registry) checkImage(ctx context.Context, dom *domain.Domain, guest *registration.Guest) (resumes bool, err error) {
	exists, outdated, err := r.imageOf(dom, guest)
	if err != nil {
		return false, err
	}
	if outdated {
		return false, inUse("its managed-save image on %s is outdated, because the guest has been started since, "+
			"and resuming from it would corrupt the disks; run %s, then start it again",
			r.engine.Host, api.AdviseOn(r.engine.Host, "virsh managedsave-remove %s", dom.Name))
	}
	if exists {
		return true, nil
	}

	// The record may name another host with an image. That does not hold up an automatic restart.
	if guest == nil || r.Restarting(dom.UUID) {
		return false, nil
	}
	host := guest.Run.SavedOn()
	if host == "" || host == r.engine.Host {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, savedTimeout)
	defer cancel()
	answer, err := callSaved.Do(ctx, r.engine.Remote, host, savedQuery{UUID: dom.UUID})
	if err != nil {
		return false, savedOnAbsentHost(dom.Name, host)
	}
	return false, answer.refusal(host)
}

// refusal returns the error with which the answer of a host refuses a start, or nil.
func (a savedAnswer) refusal(host string) error {
	switch {
	case a.Guest == "":
		return nil
	case a.Volume != "":
		return inUse("guest %s has a managed-save image on %s, which writing to %s would invalidate; "+
			"start and shut down that guest, or run %s", a.Guest, host, a.Volume, api.AdviseOn(host, "virsh managedsave-remove %s", a.Guest))
	}
	return inUse("it has a managed-save image on %s; resume it with %s, or add --discard-saved to boot it without its saved memory",
		host, api.Advise("virtlvm guest start %s", a.Guest))
}

// lastUsers returns the other live hosts that can have a valid image of a guest with these disks. Such a host was the
// last to hold all of them, so one lease is enough. holder is the other host in that lease, live or not, or "".
func (r *Registry) lastUsers(ctx context.Context, disks []model.Volume) (live []string, holder string) {
	i := slices.IndexFunc(disks, r.states.RemembersHolder)
	if i < 0 {
		return r.otherHosts(ctx, disks[0].VG), ""
	}

	host, err := r.LastHolder(ctx, disks[i])
	if err != nil {
		tolerate.Log(ctx, "read the last holder of a lock", err) // all hosts are asked instead
		return r.otherHosts(ctx, disks[0].VG), ""
	}
	if host == "" || !slices.Contains(r.hosts.others(ctx, disks[i].VG, recent), host) {
		return nil, host
	}
	return []string{host}, host
}

// answerSaved looks for a valid image on this host of the guest that starts, or of another that uses one of its volumes.
// It fails only if it finds none, because other hosts go on after an error.
func (r *Registry) answerSaved(ctx context.Context, _ string, query savedQuery) (savedAnswer, error) {
	entries, err := os.ReadDir(r.files.saved)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return savedAnswer{}, undetermined("cannot list the managed-save images on %s: %v", r.engine.Host, err)
	}

	var firstErr error
	for _, entry := range entries {
		name, isImage := strings.CutSuffix(entry.Name(), imageSuffix)
		if !isImage {
			continue
		}
		answer, err := r.answerForImage(ctx, name, query)
		if answer.Guest != "" {
			return answer, nil
		}
		if firstErr == nil {
			firstErr = err
		}
	}
	return savedAnswer{}, firstErr
}

// answerForImage answers a query as far as it concerns the image of the guest with a name.
func (r *Registry) answerForImage(ctx context.Context, name string, query savedQuery) (savedAnswer, error) {
	local, err := r.files.readFile(name)
	if errors.Is(err, fs.ErrNotExist) { // libvirt cannot resume a guest without a definition
		return savedAnswer{}, nil
	}
	if err != nil {
		return savedAnswer{}, undetermined("guest %s has a managed-save image on %s, and its disks are unknown: %v; "+
			"repair its definition, or remove %s", name, r.engine.Host, err, r.files.imagePath(name))
	}

	dom := local.domain
	answer := savedAnswer{Guest: name}
	if dom.UUID != query.UUID {
		answer.Volume = r.firstUsed(dom, query.Volumes)
		if answer.Volume == "" {
			return savedAnswer{}, nil
		}
	}

	r.reread(ctx, dom.UUID)
	exists, outdated, err := r.imageOf(dom, r.memory(dom.UUID).entry.Guest)
	if err != nil {
		return savedAnswer{}, err
	}
	if !exists || outdated {
		return savedAnswer{}, nil
	}
	return answer, nil
}

// firstUsed returns one of the volumes that a guest uses, or "".
func (r *Registry) firstUsed(dom *domain.Domain, volumes []string) string {
	for _, disk := range dom.Disks {
		for _, image := range disk.Images() {
			ref, isLV, _ := r.Resolver.Resolve(image.Source) //nolint:errcheck // the start reports an unresolved source
			if isLV && slices.Contains(volumes, ref.String()) {
				return ref.String()
			}
		}
	}
	return ""
}

// dropOutdatedImage removes an image that would keep a guest from starting on this host or migrating to it. Unless the
// run is open, the disks must also show that the image is useless. It must be called without the guest's turn.
func (r *Registry) dropOutdatedImage(ctx context.Context, entry registration.Entry) error {
	local, err := r.files.read(entry.UUID, entry.Name)
	if err != nil {
		return err
	}
	if r.inTransition(entry.UUID) {
		return nil
	}
	_, outdated, err := r.imageOf(local.domain, entry.Guest)
	if err != nil {
		return err
	}
	if !outdated {
		return nil
	}

	images, err := r.engine.Resolver.Next(ctx, r.engine.Resolver.Walks(local.domain))
	tolerate.Log(ctx, "read the disks of a saved guest", err) // without them, the image stays
	if !entry.Guest.Run.Open && !r.lastHeldElsewhere(ctx, images) {
		return fmt.Errorf("its managed-save image on this host is outdated; remove it with %s",
			api.AdviseOn(r.engine.Host, "virsh managedsave-remove %s", local.domain.Name))
	}

	if err := r.Libvirt.RemoveManagedSave(ctx, entry.UUID); err != nil {
		return err
	}
	text := fmt.Sprintf("removed the outdated managed-save image of %s, which has been started on %s since",
		entry.Name, entry.Guest.Run.Host.Name)
	r.engine.Health.Event(api.EventGuest, entry.Name, text)
	return nil
}

// lastHeldElsewhere reports whether another host is known to be the last holder of one of the writable images.
func (r *Registry) lastHeldElsewhere(ctx context.Context, images []inventory.Image) bool {
	for _, image := range images {
		if !image.Managed || image.Need.Role != model.RoleWritable {
			continue
		}
		host, err := r.LastHolder(ctx, image.Need.Volume)
		tolerate.Log(ctx, "read the last holder of a lock", err) // without it, the managed-save image stays
		if host != "" {
			return true
		}
	}
	return false
}

// DiscardSaved removes the managed-save images of a stopped guest from the given hosts. An image on any other host is
// never resumed once the guest has started.
func (r *Registry) DiscardSaved(ctx context.Context, uuid string, hosts []string) error {
	for _, host := range hosts {
		if err := r.discardImageOn(ctx, host, uuid); err != nil {
			return inUse("cannot remove its managed-save image on %s (%s); run %s",
				host, executor.PeerMessage(err), api.AdviseOn(host, "virsh managedsave-remove %s", uuid))
		}
	}

	if !r.Registered(uuid) {
		r.discarded.Store(uuid, time.Now())
	}
	r.reread(ctx, uuid)
	if known := r.memory(uuid).entry.Guest; known == nil || known.Run.SavedOn() == "" {
		return nil
	}
	err := r.Change(ctx, uuid, func(guest *registration.Guest) error {
		if guest.Run.SavedOn() != "" { // an empty run makes the image outdated, and is not restarted
			guest.Run.Begin(registration.Host{Name: r.engine.Host})
			guest.Run.Close(registration.EndStopped)
		}
		return nil
	})

	// Only the result counts, because the image's host may have been faster.
	r.reread(ctx, uuid)
	if known := r.memory(uuid).entry.Guest; known != nil && known.Run.SavedOn() == "" {
		return nil
	}
	return err
}

// discardImageOn removes the managed-save image of a guest from a host, which may be this one.
func (r *Registry) discardImageOn(ctx context.Context, host, uuid string) error {
	query := savedQuery{UUID: uuid}
	if host != r.engine.Host {
		return callDiscard.Send(ctx, r.engine.Remote, host, query)
	}
	_, err := r.answerDiscard(ctx, host, query)
	return err
}

// answerDiscard removes this host's managed-save image of a guest, if there is one.
func (r *Registry) answerDiscard(ctx context.Context, _ string, query savedQuery) (api.None, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return api.None{}, err
	}
	if err := r.Libvirt.RemoveManagedSave(ctx, query.UUID); err != nil && api.KindOf(err) != api.KindNotFound {
		return api.None{}, inUse("%v", err)
	}

	// Storing this now keeps the record's lock free for the start that follows.
	r.logFailure(query.UUID, r.Refresh(ctx, query.UUID))
	return api.None{}, nil
}
