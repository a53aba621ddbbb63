package statesync

import (
	"context"
	"os"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

var callCopy = api.PeerCall[copyQuery, stateCopy]{Path: "/v1/peer/registry/state"}

// copyQuery is the request of callCopy.
type copyQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"`
	// Digests has those of the caller's state, by name. The digest of missing state is empty.
	Digests map[string]string `json:"digests"`
	// Starting is set if the caller has locked the guest's disks in order to run it.
	Starting bool `json:"starting,omitempty"`
}

// stateCopy is what one host has of the state of an unregistered guest. It is secret.
type stateCopy struct {
	Now               time.Time             `json:"now"` // by the clock that the other times refer to
	Running           bool                  `json:"running,omitempty"`
	Pieces            map[string]statePiece `json:"pieces,omitempty"` // by gueststate.Location.Name
	Loader            string                `json:"loader,omitempty"`
	PossibleLaterRuns map[string]time.Time  `json:"later,omitempty"`
	SeenStartTags     []string              `json:"heeded,omitempty"`
	DeclaredNewest    bool                  `json:"vouched,omitempty"`
	// RunUnreadable says why the times of the pieces are only upper bounds.
	RunUnreadable string `json:"run_unreadable,omitempty"`

	host string
	// isHanded is set if the host has not answered, and this is what it has handed over.
	isHanded bool
}

// statePiece is a host's copy of one piece of state.
type statePiece struct {
	// Digest is empty if the state was reset, and digestUnreadable if it cannot be read.
	Digest   string    `json:"digest,omitempty"`
	Time     time.Time `json:"time,omitzero"` // of the run that has left it, or of its replacement
	Modified time.Time `json:"modified,omitzero"`
	// Item is omitted if the caller has the same.
	Item gueststate.Item `json:"item,omitzero"`
}

const digestUnreadable = "unreadable"

// answerCopy returns this host's state of a guest.
func (s *States) answerCopy(_ context.Context, peer string, query copyQuery) (stateCopy, error) {
	if err := CheckUUID(query.UUID); err != nil {
		return stateCopy{}, err
	}
	switch s.registry.Liveness(query.UUID) {
	case running.Alive:
		return stateCopy{Running: true}, nil
	case running.Unknown:
		return stateCopy{}, undetermined("cannot determine whether the guest is running there")
	case running.Gone:
	}

	locations, loader, err := s.locate(query.UUID, query.Name)
	if err != nil {
		return stateCopy{}, err
	}
	hostCopy := s.describe(query, locations)
	hostCopy.Loader = loader
	if query.Starting && len(locations) > 0 {
		s.dropHandover(query.UUID)
		s.logFailure(query.UUID, s.update(query.UUID, func(n *stateNote) { n.suspect(peer) }))
	}
	return hostCopy, nil
}

// locate returns where this host has state of a guest, which need not be defined here, and the firmware that belongs to it.
func (s *States) locate(uuid, name string) (locations []gueststate.Location, loader string, _ error) {
	dom, err := s.registry.FindDefinition(uuid, name)
	if err != nil {
		return nil, "", err
	}
	if dom != nil {
		return s.locations(dom), loaderOf(dom), nil
	}

	locations, err = s.Leftovers(uuid, name)
	return locations, s.note(uuid).Loader, err
}

// describe returns this host's copy of the state at some locations that a query asks for.
func (s *States) describe(query copyQuery, locations []gueststate.Location) stateCopy {
	noted := s.note(query.UUID)
	run := running.RunsIn(s.stateDir).Read(query.UUID)
	hostCopy := stateCopy{
		Pieces:            map[string]statePiece{},
		PossibleLaterRuns: noted.PossibleLaterRuns,
		SeenStartTags:     noted.SeenStartTags,
		DeclaredNewest:    noted.DeclaredNewest,
		RunUnreadable:     run.Unreadable,
		host:              s.engine.Host,
	}

	for _, location := range locations {
		known, wanted := query.Digests[location.Name]
		if !wanted {
			continue
		}
		if piece, hasPiece := s.piece(query.UUID, noted, run.Time, location, known); hasPiece {
			hostCopy.Pieces[location.Name] = piece
		}
	}
	hostCopy.Now = time.Now()
	return hostCopy
}

// piece describes the state at a location. It describes nothing that a migration has not written, nor the absence of state that was
// not reset, as after 'virsh undefine'. known is the digest of the state that the caller has.
func (s *States) piece(
	uuid string, noted stateNote, lastRun time.Time, location gueststate.Location, known string,
) (piece statePiece, hasPiece bool) {
	receipt := noted.Received[location.Name]
	receivedSinceRun := receipt.Time.After(lastRun)
	piece.Time = lastRun
	if receivedSinceRun {
		piece.Time = receipt.Time
	} else if !s.hasArrived(uuid, noted, location) {
		return statePiece{}, false
	}

	path, found := s.source(uuid, location, piece.Time)
	if !found {
		return piece, receivedSinceRun && receipt.Digest == ""
	}
	piece.read(s.resolver.Root+path, known)
	piece.Modified = s.modified(path)

	// A copy that was kept at the end of a run counts from then, and so does a file that replaces the newest state by hand.
	isKeptCopy := path != location.Path
	isEdit := receivedSinceRun && piece.Digest != receipt.Digest && !noted.suspectsSince(receipt.Time)
	countsFromChange := isKeptCopy || isEdit
	changed := s.changed(path)
	if countsFromChange && changed.After(piece.Time) {
		piece.Time = changed
	}
	return piece, true
}

// changed returns the ctime of a path, or the zero time.
func (s *States) changed(path string) time.Time {
	var stat syscall.Stat_t
	if syscall.Lstat(s.resolver.Root+path, &stat) != nil {
		return time.Time{}
	}
	return time.Unix(stat.Ctim.Unix())
}

// read captures the state at a path, and keeps it unless it has a known digest.
func (p *statePiece) read(path, known string) {
	item, err := gueststate.Capture(path)
	if err != nil {
		p.Digest = digestUnreadable
		return
	}
	p.Digest = item.Digest
	if item.Digest != known {
		p.Item = item
	}
}

// hasArrived reports whether a piece of state belongs to the latest run here. QEMU writes the TPM state when it has received a
// guest, and the NVRAM only when it resumes it.
func (s *States) hasArrived(uuid string, noted stateNote, location gueststate.Location) bool {
	if noted.Arrival == nil {
		return true
	}
	for _, file := range noted.Files {
		launched, wasLaunched := noted.Arrival.Launched[file.Name]
		path, found := s.source(uuid, file, time.Time{})
		written := wasLaunched && found && s.modified(path).UnixNano() != launched
		provesArrival := file.Name == location.Name || location.Name != gueststate.NVRAM
		if written && provesArrival {
			return true
		}
	}
	return false
}

// source returns the path of a piece of state. If libvirt has deleted the TPM state at the end of a transient run, that is the
// copy which keepTPM has made, unless the guest has run or was reset here after that.
func (s *States) source(uuid string, location gueststate.Location, since time.Time) (path string, found bool) {
	const slack = time.Second // file systems take their times from a coarse clock
	root := s.resolver.Root
	if hasContent(root + location.Path) {
		return location.Path, true
	}
	if location.Name != gueststate.TPM {
		return "", false
	}

	kept := s.keptTPMPath(uuid, labelTransient)[len(root):]
	changed := s.changed(kept)
	return kept, !changed.IsZero() && !changed.Add(slack).Before(since)
}

// hasContent reports whether there may be state at a path. libvirt takes an empty directory for none.
func hasContent(path string) bool {
	modified, err := gueststate.Modified(path)
	if err != nil {
		return !os.IsNotExist(err)
	}
	return !modified.IsZero()
}

// ask returns the copy of another host, with times by this host's clock.
func (s *States) ask(ctx context.Context, host string, query copyQuery) (stateCopy, error) {
	ctx, cancel := context.WithTimeout(s.engine.Branch(ctx, "state of "+host), peerTimeout)
	defer cancel()

	asked := time.Now()
	hostCopy, err := callCopy.Do(ctx, s.engine.Remote.Impatient(), host, query)
	if err != nil {
		return stateCopy{}, err
	}

	hostCopy.host = host
	if hostCopy.Now.IsZero() { // it has no times
		return hostCopy, nil
	}
	hostCopy.shift(lookup.ClockSkew(asked, hostCopy.Now, time.Now()))
	return hostCopy, nil
}

// shift converts the times of a copy to a clock that is ahead by skew.
func (c stateCopy) shift(skew time.Duration) {
	for name, piece := range c.Pieces {
		if !piece.Time.IsZero() {
			piece.Time = piece.Time.Add(skew)
		}
		c.Pieces[name] = piece
	}
	for host, at := range c.PossibleLaterRuns {
		c.PossibleLaterRuns[host] = at.Add(skew)
	}
}
