package statesync

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// The handover of an unregistered guest's state, which lets it start elsewhere while the host of its last run does not answer.
//
// Steps:
//  1. When the guest has stopped and its volumes are released, its host reads the versions of their leases, which must be free.
//  2. It checks that the guest neither runs nor has saved memory, and only then reads the state.
//  3. It sends both to the other hosts, which store them unless they have newer state from a third.
//  4. Before a start locks anything, a stored handover stands in for its host, unless the leases leave room for a later run there.
//     Every acquisition raises the version of a lease, so no clocks are compared, and no message must have arrived.
//
// Commit point: none. The state is installed like that of a host that has answered.
//
// After a crash: the host repeats steps 1 to 3 with its next scan, as it does after any change of the leases or of the state. It does
// not wait for the scan after a release that follows the hook, as when udev still had a volume open, nor when it is drained or shut down.

var callHandOver = api.PeerCall[handover, api.None]{Path: "/v1/peer/registry/handover", Feature: api.FeatureHostFailures}.
	Or(api.Nothing) // that release asks the host itself

// handover is the request of callHandOver, and the file in which it is stored. It is secret.
type handover struct {
	Version int    `json:"version"`
	UUID    string `json:"uuid"`
	Host    string `json:"host"` // set by the receiver
	// Leases has the version of the lease of each volume that the guest writes, by LV UUID.
	Leases map[string]int64 `json:"leases"`
	Copy   stateCopy        `json:"offer"`
}

// delivery is a guest whose state one host has received.
type delivery struct{ uuid, host string }

func (s *States) handoverFile(uuid string) jsondoc.File[handover] {
	path := filepath.Join(model.DirHandedState.Path(s.stateDir), filepath.Base(uuid)+".json")
	return jsondoc.File[handover]{Path: path, Version: model.DirHandedState.Version}
}

// Released hands the state of a guest over after the attempt to release its volumes.
func (s *States) Released(ctx context.Context, call api.HookCall) {
	if !s.mayHaveNewest(call.UUID) {
		return
	}
	dom, err := domain.Parse(call.XML)
	if err != nil { // the next scan takes the definition
		return
	}
	s.logFailure(call.UUID, s.handOver(ctx, dom))
}

// HandOverAll makes up for the handovers that have failed or become outdated. It sends nothing while nothing changes.
func (s *States) HandOverAll(ctx context.Context) {
	s.awaitsRelease.Store(false)
	for _, uuid := range uuidsIn(s.dir) {
		if s.mayHaveNewest(uuid) {
			s.logFailure(uuid, s.handOverDefined(ctx, uuid))
		}
	}
}

// handOverDefined is handOver for a guest that may have no definition here.
func (s *States) handOverDefined(ctx context.Context, uuid string) error {
	dom, err := s.registry.FindDefinition(uuid, "")
	if err != nil || dom == nil {
		return err
	}
	return s.handOver(ctx, dom)
}

// AwaitsRelease reports whether a handover waits for the release of a stopped guest's volumes, so that HandOverAll is due again soon.
func (s *States) AwaitsRelease() bool { return s.awaitsRelease.Load() }

// awaitRelease makes the registry repeat HandOverAll soon.
func (s *States) awaitRelease() {
	if !s.awaitsRelease.Swap(true) {
		s.wake.Set()
	}
}

// mayHaveNewest reports whether an unregistered guest has state here, and no other host is known to have run it since.
func (s *States) mayHaveNewest(uuid string) bool {
	if s.registry.HasNote(uuid) {
		return false
	}
	noted := s.note(uuid)
	return len(noted.Files) > 0 && len(noted.PossibleLaterRuns) == 0 && noted.Arrival == nil
}

// handOver has steps 1 to 3. It does nothing unless their conditions hold.
func (s *States) handOver(ctx context.Context, dom *domain.Domain) error {
	disks := s.leasedDisks(dom)
	if len(disks) == 0 || s.registry.Liveness(dom.UUID) != running.Gone {
		return nil
	}
	if len(s.engine.Holds.HoldsBy(dom.UUID)) > 0 {
		s.awaitRelease()
		return nil
	}
	message := handover{Version: model.DirHandedState.Version, UUID: dom.UUID, Leases: map[string]int64{}}
	for _, disk := range disks {
		tenure, err := s.tenure(ctx, disk)
		if err != nil {
			return err
		}
		if tenure.Held || len(s.engine.Holds.HoldsOf(disk.ID)) > 0 { // a start could reuse that lock
			return nil
		}
		message.Leases[disk.ID.LV] = tenure.Version
	}

	run := running.RunsIn(s.stateDir).Read(dom.UUID)
	hasImage, err := s.registry.HasImage(dom)
	if err != nil {
		return err
	}
	mayBeSaved := hasImage || run.End == registration.EndSaved || run.Unreadable != ""
	if mayBeSaved || s.inTransition(dom.UUID) {
		return nil
	}
	locations, loader, err := s.locate(dom.UUID, dom.Name)
	if err != nil || len(locations) == 0 {
		return err
	}

	query := copyQuery{UUID: dom.UUID, Digests: map[string]string{}}
	edition := fmt.Sprint(message.Leases)
	for _, location := range locations {
		query.Digests[location.Name] = ""
		edition += fmt.Sprint(" ", s.modified(location.Path).UnixNano())
	}
	lacking := slices.DeleteFunc(s.receivers(ctx, disks[0].VG), func(host string) bool {
		delivered, _ := s.delivered.Load(delivery{dom.UUID, host})
		return delivered == edition
	})
	if len(lacking) == 0 {
		return nil
	}
	message.Copy = s.describe(query, locations)
	message.Copy.Loader = loader
	s.deliver(ctx, message, edition, lacking)
	return nil
}

// receivers returns the other live hosts, if possible without a program.
func (s *States) receivers(ctx context.Context, vg string) []string {
	if table, known := s.engine.Locks.LastHosts(vg); known {
		return RenewingOthers(table)
	}
	return s.registry.OtherHosts(ctx, vg, recent)
}

func (s *States) deliver(ctx context.Context, message handover, edition string, names []string) {
	via := s.engine.Remote.Impatient().Branching("hands over to")
	answers, missing := hosts.Ask(ctx, hosts.Group{Names: names, Timeout: peerTimeout}, via, callHandOver, nil, message)
	missing.Log(ctx, "hand the state of a guest over to a host") // the next scan tries again
	for _, host := range answers.Hosts() {
		s.delivered.Store(delivery{message.UUID, host}, edition)
	}
}

// leasedDisks returns the volumes that a guest writes, as they were last listed, if their leases have versions.
func (s *States) leasedDisks(dom *domain.Domain) []model.Volume {
	var names []string
	for _, disk := range dom.Disks {
		if disk.Role == model.RoleWritable {
			names = append(names, lookup.Host{Resolver: s.resolver}.ImageName(disk.Source))
		}
	}
	disks := s.engine.Catalog.CachedWhere(func(v model.Volume) bool { return slices.Contains(names, v.Name()) })
	return slices.DeleteFunc(disks, func(v model.Volume) bool { return !s.RemembersHolder(v) })
}

func (s *States) tenure(ctx context.Context, v model.Volume) (lease.Tenure, error) {
	history, hasHistory := s.engine.Locks.For(v.VG).(locking.OwnerHistory)
	if !hasHistory {
		return lease.Tenure{}, undetermined("the lock of %s has no history", v.Name())
	}
	return history.Tenure(ctx, v)
}

// answerHandOver stores the state of a guest that has stopped on another host.
func (s *States) answerHandOver(ctx context.Context, peer string, message handover) (api.None, error) {
	// A message whose sender has given up is of unknown age.
	if err := cmp.Or(CheckUUID(message.UUID), ctx.Err()); err != nil {
		return api.None{}, err
	}
	message.Version = model.DirHandedState.Version
	message.Host = peer
	skew, err := s.skewOf(ctx, message)
	if err != nil {
		return api.None{}, err
	}
	message.Copy.shift(skew)

	s.mu.Lock()
	defer s.mu.Unlock()
	file := s.handoverFile(message.UUID)
	stored, found, err := file.Read()
	isReadable := found && err == nil
	if isReadable && stored.supersedes(message) {
		return api.None{}, nil
	}
	return api.None{}, file.Write(message)
}

// supersedes reports whether a handover has newer state than that of another host, which has missed a run.
func (h handover) supersedes(other handover) bool {
	if h.Host == other.Host {
		return false
	}
	for name, piece := range h.Copy.Pieces {
		theirs, hasPiece := other.Copy.Pieces[name]
		if hasPiece && piece.Digest != theirs.Digest && piece.Time.After(theirs.Time) {
			return true
		}
	}
	return false
}

// skewOf returns how far this host's clock is ahead of that of a handover. A long delay must not pass for that, because the state
// would then outrank a later run.
func (s *States) skewOf(ctx context.Context, message handover) (time.Duration, error) {
	const shorterThanARun = time.Second
	apparent := time.Since(message.Copy.Now)
	if apparent.Abs() < shorterThanARun {
		return apparent, nil // too recent by the delay, so that it outranks every earlier run
	}

	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	asked := time.Now()
	current, err := callCopy.Do(ctx, s.engine.Remote.Impatient(), message.Host, copyQuery{UUID: message.UUID})
	if err != nil {
		return 0, err
	}
	if current.Running || current.Now.Sub(message.Copy.Now) > peerTimeout {
		return 0, undetermined("the handover has arrived too late")
	}
	return lookup.ClockSkew(asked, current.Now, time.Now()), nil
}

// dropHandover removes a handover that a run has outdated. The leases would show that too.
func (s *States) dropHandover(uuid string) {
	s.logFailure(uuid, s.handoverFile(uuid).Remove())
}

// handedCopy returns the stored copy of a host that cannot have run a guest since. It must precede the locks of a start.
func (s *States) handedCopy(ctx context.Context, subject stateSubject) (_ stateCopy, found bool) {
	stored, found, err := s.handoverFile(subject.dom.UUID).Read()
	s.logFailure(subject.dom.UUID, err) // the host itself must answer then
	if !found || err != nil {
		return stateCopy{}, false
	}

	// The definition there may have other disks than this one, so at least one lease must tell, and none may contradict.
	disks := slices.DeleteFunc(slices.Clone(subject.disks), func(v model.Volume) bool {
		_, isCovered := stored.Leases[v.ID.LV]
		return !isCovered
	})
	for _, disk := range disks {
		tenure, err := s.tenure(ctx, disk)
		tolerate.Log(ctx, "read the lease of a volume", err)
		acquisitions := tenure.Version - stored.Leases[disk.ID.LV]
		onlyByOthers := acquisitions == 0 || (acquisitions == 1 && tenure.Host != stored.Host)
		if err != nil || !onlyByOthers {
			s.engine.Log.Info("a handover is outdated", "guest", subject.dom.Name, "from", stored.Host, "volume", disk.Name(),
				"lease_version", tenure.Version, "handed_version", stored.Leases[disk.ID.LV], "last_holder", tenure.Host)
			return stateCopy{}, false
		}
	}

	hostCopy := stored.Copy
	hostCopy.host = stored.Host
	hostCopy.isHanded = true
	hostCopy.DeclaredNewest = false // the host that has locked a disk since may have run the guest
	return hostCopy, len(disks) > 0
}

// HasHandover reports whether another host has handed over the state of a guest. Only its start tells whether that is the newest.
func (s *States) HasHandover(uuid string) bool {
	_, found, err := s.handoverFile(uuid).Read()
	return found && err == nil
}
