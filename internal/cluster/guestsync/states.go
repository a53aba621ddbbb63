package guestsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// States makes an unregistered guest continue from its newest NVRAM and TPM state, of which each host has its own copy. The
// newest is that of the latest run. The shared storage holds nothing for this but the last owner of a lease.
//
// Steps of a start:
//  1. Before anything is locked, read who held the guest's disk last. If that was another host, do step 2 already, because
//     the lock will erase this evidence, and a refusal under it would invalidate that host's managed-save image.
//  2. With the disks locked, ask the live hosts for their copies. Each notes that this host is about to run the guest.
//  3. Refuse the start if a host that may have run the guest since does not answer, and note that host.
//  4. Install each piece of state that is newer than this host's, which is set aside, and note its time.
//
// Commit point: none. The other hosts keep their copies, and the started hook records the run that makes this host's the newest.
//
// After a crash: the next start repeats all steps.
type States struct {
	registry *Registry
	dir      string

	mu        sync.Mutex // serializes the changes of notes
	restoring sync.Map   // has the UUID of each guest between its restore hook and its prepare hook
}

// States returns the part of the registry that looks after the state of unregistered guests.
func (r *Registry) States() *States { return r.states }

// stateNote is what this host knows about its state of an unregistered guest, besides the time of its last run.
type stateNote struct {
	Version int `json:"version"`
	// Files and Loader describe the latest run here. They locate the state of a guest that has no definition.
	Files  []gueststate.Location `json:"files,omitempty"`
	Loader string                `json:"loader,omitempty"`
	// Received has the pieces of state that were fetched, replaced or reset, by name.
	Received map[string]stateReceipt `json:"received,omitempty"`
	// Later has the hosts that may have run the guest, each with the time at which this host learnt of that.
	Later map[string]time.Time `json:"later,omitempty"`
	// Arrival is set if the latest run may have left no state: it began with a migration, which may have failed, or Choose has
	// found the guest running on another host.
	Arrival *stateArrival `json:"arrival,omitempty"`
	// Vouched is set if this host's state is the newest, whoever held the guest's disks last.
	Vouched bool `json:"vouched,omitempty"`
}

// stateReceipt describes a piece of state that no run on this host has left.
type stateReceipt struct {
	Time   time.Time `json:"time"`             // as of which it counts
	Digest string    `json:"digest,omitempty"` // empty after a reset
}

// stateArrival tells the files that a migration has written from those that it has found.
type stateArrival struct {
	// Launched has the modification time in nanoseconds of each piece of state when QEMU began to wait for the guest.
	Launched map[string]int64 `json:"launched,omitempty"`
}

// suspect notes that a host may run the guest from now on.
func (n *stateNote) suspect(host string) {
	if host == "" {
		return
	}
	if n.Later == nil {
		n.Later = map[string]time.Time{}
	}
	n.Later[host] = time.Now().UTC()
	n.Vouched = false
}

// receive notes a piece of state with the time as of which it counts.
func (n *stateNote) receive(name, digest string, at time.Time) {
	if n.Received == nil {
		n.Received = map[string]stateReceipt{}
	}
	n.Received[name] = stateReceipt{Time: at.UTC(), Digest: digest}
}

// suspectsSince reports whether another host may have run the guest after a time.
func (n *stateNote) suspectsSince(at time.Time) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(n.Later)), at.Before)
}

func (s *States) file(uuid string) jsondoc.File[stateNote] {
	return jsondoc.File[stateNote]{Path: filepath.Join(s.dir, filepath.Base(uuid)+".json"), Version: model.DirStateNotes.Version}
}

// note returns the note of a guest. Without a readable one, the runs and the lease decide alone.
func (s *States) note(uuid string) stateNote {
	noted, _, err := s.file(uuid).Read()
	s.registry.logFailure(uuid, err)
	return noted
}

// update changes the note of a guest, and writes it only if that makes a difference.
func (s *States) update(uuid string, change func(*stateNote)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.note(uuid)
	noted := before
	noted.Received = maps.Clone(before.Received)
	noted.Later = maps.Clone(before.Later)
	change(&noted)
	if reflect.DeepEqual(noted, before) {
		return nil
	}
	noted.Version = model.DirStateNotes.Version
	return s.file(uuid).Write(noted)
}

// locations lists the state of a guest that each host has for itself.
func (s *States) locations(dom *domain.Domain) []gueststate.Location {
	resolver := s.registry.Resolver
	var own []gueststate.Location
	for _, location := range gueststate.Locations(dom, resolver) {
		unused := location.Implicit && !s.usesImplicitNVRAM(dom, location)
		if !unused && !resolver.Shared(location.Path) {
			own = append(own, gueststate.Location{Name: location.Name, Path: location.Path})
		}
	}
	return own
}

// usesImplicitNVRAM reports whether a guest keeps UEFI variables at a location that its definition does not name.
func (s *States) usesImplicitNVRAM(dom *domain.Domain, location gueststate.Location) bool {
	files := s.registry.files
	if _, err := os.Lstat(files.resolver.Root + location.Path); err == nil {
		return true
	}
	if slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == gueststate.NVRAM }) { // it is on a volume
		return false
	}
	text, err := os.ReadFile(files.path(dom.Name))
	if err != nil { // a transient guest
		return false
	}
	outline, err := files.outlines.Parse(text, domain.ReadOutline)
	return err == nil && outline.UEFI
}

// loaderOf returns the firmware to which the UEFI variables of a guest belong, or "" if libvirt has yet to choose it.
func loaderOf(dom *domain.Domain) string {
	i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == "loader" })
	if i < 0 {
		return ""
	}
	return dom.Disks[i].Source.Path
}

// Restoring implements lifecycle.Registry.
func (r *Registry) Restoring(uuid string) { r.states.restoring.Store(uuid, true) }

// resumes reports whether a guest is starting from saved memory, which includes its NVRAM and TPM state.
func (s *States) resumes(dom *domain.Domain) bool {
	_, restoring := s.restoring.Load(dom.UUID)
	modified, err := s.registry.files.image(dom)
	return restoring || (err == nil && modified != 0)
}

// preparing is step 1 of a start. disks are the volumes that the guest writes.
func (s *States) preparing(ctx context.Context, dom *domain.Domain, disks []model.Volume) error {
	locations := s.locations(dom)
	if len(locations) == 0 || s.resumes(dom) {
		return nil
	}
	holder := s.lastHolder(ctx, disks)
	if holder == "" {
		return nil
	}
	return s.followUnlocked(ctx, stateSubject{dom: dom, locations: locations, vg: disks[0].VG, holder: holder}, disks[0])
}

// starting has the other steps of a start. For an incoming migration, it only notes the arrival.
func (s *States) starting(ctx context.Context, dom *domain.Domain) error {
	defer s.restoring.Delete(dom.UUID)
	holds := s.registry.engine.Holds.HoldsBy(dom.UUID)
	i := slices.IndexFunc(holds, func(h model.Hold) bool { return h.Role == model.RoleWritable && h.Phase != model.PhaseEnding })
	if i < 0 { // no lock orders the runs of this guest
		return nil
	}
	locations := s.locations(dom)
	if len(locations) == 0 {
		return nil
	}

	source := holds[i].Grant.Peer
	if holds[i].Phase != model.PhaseIncoming {
		outcome, err := s.follow(ctx, stateSubject{dom: dom, locations: locations, vg: holds[i].VG(), starting: true})
		if err != nil && !s.resumes(dom) {
			return err
		}
		source = outcome.runsOn // a migration that copies all volumes shares no lock
	}

	err := s.update(dom.UUID, func(n *stateNote) {
		n.Files = locations
		n.Loader = loaderOf(dom)
		if source != "" {
			n.suspect(source)
			n.Arrival = &stateArrival{}
		} else {
			n.Arrival = nil
		}
	})
	s.registry.logFailure(dom.UUID, err) // the state is intact, and the lease still shows who ran the guest
	return nil
}

// started follows the launch of QEMU. By then, libvirt has created the state that was missing.
func (s *States) started(uuid string) error {
	return s.update(uuid, func(n *stateNote) {
		n.Vouched = false
		if n.Arrival == nil {
			return
		}
		launched := map[string]int64{}
		for _, location := range n.Files {
			launched[location.Name] = s.modified(location.Path).UnixNano()
		}
		n.Arrival = &stateArrival{Launched: launched}
	})
}

// modified returns when the state at a path last changed, or the start of the epoch if there is none.
func (s *States) modified(path string) time.Time {
	modified, err := gueststate.Modified(s.registry.Resolver.Root + path)
	if err != nil || modified.IsZero() {
		return time.Unix(0, 0)
	}
	return modified
}

// releasing notes what the end of a run tells: that the guest has left for another host, or that its arrival had succeeded.
func (s *States) releasing(call api.HookCall) error {
	s.restoring.Delete(call.UUID)
	if s.registry.notes.has(call.UUID) {
		return nil
	}
	holds := s.registry.engine.Holds.HoldsBy(call.UUID)

	// A guest that an earlier release has started has no note yet.
	var locations []gueststate.Location
	hasRun := slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Role == model.RoleWritable && h.Attempt.Seen })
	if dom, err := domain.Parse(call.XML); err == nil && hasRun {
		locations = s.locations(dom)
	}

	mayHaveMigrated := slices.Contains([]string{registration.EndMigrated, "-", ""}, call.Extra) // libvirt before 10.5 gives no reason
	return s.update(call.UUID, func(n *stateNote) {
		if n.Files == nil {
			n.Files = locations
		}
		if n.Files == nil {
			return
		}
		if call.Extra == registration.EndShutdown { // only a guest that runs shuts down
			n.Arrival = nil
		}
		for _, h := range holds {
			if handoff.Stale(h) || (h.Phase == model.PhaseLent && mayHaveMigrated) {
				n.suspect(h.Grant.Peer)
			}
		}
	})
}

// Fetch gives this host the newest state of a stopped guest that it defines, for a command that is about to read it. It fails
// if that state may be on a host that does not answer. It does nothing for any other guest, or for a registered one.
func (s *States) Fetch(ctx context.Context, name string) error {
	r := s.registry
	local, err := r.files.readFile(name)
	if err != nil { // the command reports a missing or unreadable definition
		return nil //nolint:nilerr // see above
	}
	if r.Registered(local.domain.UUID) || r.inTransition(local.domain.UUID) {
		return nil
	}

	subject, disk, err := s.subjectOf(ctx, local.domain)
	if err == nil && subject.vg != "" {
		err = s.followUnlocked(ctx, subject, disk)
	}
	if err != nil {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot use guest %s on %s: %v", name, r.engine.Host, err), err)
	}
	return nil
}

// subjectOf describes a stopped guest, and returns its first writable volume. Without state or such a volume, both are zero.
func (s *States) subjectOf(ctx context.Context, dom *domain.Domain) (stateSubject, model.Volume, error) {
	locations := s.locations(dom)
	if len(locations) == 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	resolver := s.registry.engine.Resolver
	images, err := resolver.Next(ctx, resolver.Walks(dom))
	if api.KindOf(err) == api.KindUnsupported {
		return s.subjectOfTemplate(ctx, dom, images)
	}
	if tolerate.Failed(err) {
		return stateSubject{}, model.Volume{}, err
	}

	var disks []model.Volume
	for _, image := range images {
		if image.Managed && image.Need.Role == model.RoleWritable {
			disks = append(disks, image.Need.Volume)
		}
	}
	if len(disks) == 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	return stateSubject{dom: dom, locations: locations, vg: disks[0].VG, holder: s.lastHolder(ctx, disks)}, disks[0], nil
}

// subjectOfTemplate is subjectOf for a guest that cannot lock its disks for writing, but can still be cloned. The last holder of a
// template says nothing about the guest's runs.
func (s *States) subjectOfTemplate(ctx context.Context, dom *domain.Domain, images []inventory.Image) (stateSubject, model.Volume, error) {
	for i := range images {
		images[i].Role = model.RoleBacking
	}
	if err := s.registry.engine.Resolver.Locate(ctx, images); tolerate.Failed(err) {
		return stateSubject{}, model.Volume{}, err
	}
	i := slices.IndexFunc(images, func(image inventory.Image) bool { return image.Managed })
	if i < 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	disk := images[i].Need.Volume
	return stateSubject{dom: dom, locations: s.locations(dom), vg: disk.VG}, disk, nil
}

// Choose is for an administrator's choice of this host's copy of a guest. That copy gets the newest state of the hosts that
// answer, and no longer waits for any other. The caller records a run here.
func (s *States) Choose(ctx context.Context, name, uuid string) error {
	local, err := s.registry.files.search(uuid, name)
	if err != nil || local.domain == nil {
		return err
	}
	subject, _, err := s.subjectOf(ctx, local.domain)
	if err != nil || subject.vg == "" {
		return err
	}

	subject.chosen = true
	survey, err := s.follow(ctx, subject)
	if survey.runsOn != "" {
		// The run there has begun earlier than the one that the caller records, and a power failure leaves no later time.
		return s.update(uuid, func(n *stateNote) { n.Arrival = &stateArrival{} })
	}
	host := s.registry.engine.Host
	if awaited := survey.awaited(subject); awaited != "" {
		api.Warn(ctx, api.WarnState, awaited, "guest %s gives up any newer NVRAM and TPM state on %s", name, awaited)
	}
	if err != nil {
		api.Warn(ctx, api.WarnState, host, "guest %s keeps the NVRAM and TPM state that it has on %s", name, host)
	}
	return s.Vouch(uuid)
}

// Vouch declares that this host has the newest state of a guest, so that its start does not wait for the host that held its
// disks last. The caller records a run here.
func (s *States) Vouch(uuid string) error {
	local, err := s.registry.files.search(uuid, "")
	if err != nil {
		return err
	}
	if local.domain == nil || len(s.locations(local.domain)) == 0 || s.registry.inTransition(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		n.Vouched = true
		n.Later = nil
		n.Arrival = nil
	})
}

// Replaced notes that a command has just installed pieces of a guest's state. A zero Item stands for one that it has removed.
// A host that has missed the command then follows this one, even if it ran the guest last.
func (s *States) Replaced(uuid string, state gueststate.Bundle) error {
	if s.registry.notes.has(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		for name, item := range state {
			n.receive(name, item.Digest, time.Now())
		}
	})
}

// leftovers returns the state that a guest without a definition has left here, unless another guest has taken its path.
// name may be empty.
func (s *States) leftovers(uuid, name string) ([]gueststate.Location, error) {
	files := s.note(uuid).Files
	if files == nil {
		files = s.defaultLeftovers(uuid, name)
	}
	if len(files) == 0 {
		return nil, nil
	}
	resolver := s.registry.Resolver
	defined, err := s.registry.Defined()
	if err != nil {
		return nil, err
	}

	for _, other := range defined {
		if other.UUID == uuid {
			continue
		}
		for _, taken := range gueststate.Locations(other, resolver) {
			files = slices.DeleteFunc(files, func(l gueststate.Location) bool { return l.Path == taken.Path })
		}
	}
	return files, nil
}

// defaultLeftovers returns the state at libvirt's default paths, for a guest whose run an earlier release has not described.
func (s *States) defaultLeftovers(uuid, name string) []gueststate.Location {
	candidates := []gueststate.Location{{Name: gueststate.TPM, Path: gueststate.LibvirtDir + "/swtpm/" + uuid}}
	if hasRun := !running.RunsIn(s.registry.State).Last(uuid).IsZero(); hasRun && name != "" {
		for _, suffix := range []string{"_VARS.fd", "_VARS.qcow2"} {
			path := gueststate.LibvirtDir + "/qemu/nvram/" + filepath.Base(name+suffix)
			candidates = append(candidates, gueststate.Location{Name: gueststate.NVRAM, Path: path})
		}
	}
	return slices.DeleteFunc(candidates, func(l gueststate.Location) bool {
		_, found := s.source(uuid, l, time.Time{})
		return !found
	})
}

// Remains reports whether a guest may have left state here, which the time of its last run must outlive.
func (s *States) Remains(uuid string) bool {
	locations, err := s.leftovers(uuid, "")
	return err != nil || slices.ContainsFunc(locations, func(l gueststate.Location) bool {
		_, found := s.source(uuid, l, time.Time{})
		return found
	})
}

// Prune removes the old notes of guests that no longer exist on this host. A recent one may belong to a guest that is starting.
func (s *States) Prune(exists func(uuid string) bool) (failed error) {
	const keep = 24 * time.Hour
	paths, _ := filepath.Glob(s.file("*").Path) // fails only for a bad pattern
	for _, path := range paths {
		uuid := strings.TrimSuffix(filepath.Base(path), ".json")
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > keep && !exists(uuid) {
			failed = errors.Join(failed, s.file(uuid).Remove())
		}
	}
	return failed
}
