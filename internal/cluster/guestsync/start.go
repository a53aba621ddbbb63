package guestsync

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// The start of a registered guest, with the installation of its state.
//
// A hook cannot call libvirt, so a start cannot install a definition; reconciliation does that (install.go), and a start
// with another than the newest definition is refused. The state consists of files, which the hook installs itself.
//
// Steps:
//  1. Preparing (saved.go) checks the managed-save images. The engine then locks the disks and the record.
//  2. Starting takes the guest's turn and reads the record. It merges the changes of this host and of the other live
//     hosts into the draft.
//  3. It refuses the start if a silent host may have newer changes, if edits conflict, or if this host's definition is
//     not the newest. What was merged is saved even then. The exceptions are in checkHeard and checkDefinition.
//  4. It installs the newest NVRAM and TPM state on this host.
//  5. It tags the record for each silent host whose definition the new run overrules.
//  6. It saves the record with a new open run, and then notes that the run is this host's own.
//  7. Once QEMU runs, Started marks the run as wanted.
//
// Commit point: the save in step 6. From then on, this host is responsible for closing the run.
//
// After a crash: before the commit point, the hook has given no verdict, and the record has its previous run. The next
// start or reconciliation repeats step 4, and the tags of step 5 stay until their hosts have acted on them. After the
// commit point, this host's reconciliation makes up for the note and for step 7 if the guest runs, and otherwise closes
// the run (end.go). If the host stays down, the others treat the run as ended once sanlock reports the host lost.

// How long a start waits for the changes of other hosts. A restart must not be held up by a network failure.
const (
	pullTimeout        = 10 * time.Second
	restartPullTimeout = 2 * time.Second
)

// Contended implements lifecycle.Registry. It reports whether a scheduled backup has given way to the start. It first makes those
// checks of Starting that need no lock.
func (r *Registry) Contended(ctx context.Context, dom *domain.Domain) (bool, error) {
	if r.Yield == nil {
		return false, nil
	}
	entry, isRegistered := r.Lookup(dom.UUID)
	if !isRegistered {
		return r.Yield(ctx, dom.Name), nil
	}
	if _, isLeased := r.engine.Locks.For(entry.Volume.VG).(*locking.Sanlock); isLeased {
		if err := r.RequireWatchdog(ctx); err != nil {
			return false, err
		}
	}

	guest := r.readRegistration(ctx, dom.UUID, entry.Volume.VG)
	hasConflicts := guest != nil && len(guest.Conflicts) > 0
	if hasConflicts && guest.Run.SavedOn() == "" && !r.Restarting(dom.UUID) { // neither a resume nor a restart
		return false, r.conflictError(dom.Name, guest)
	}
	return r.Yield(ctx, dom.Name), nil
}

// Starting implements lifecycle.Registry. It refuses a definition that is not the newest, brings the state up to date
// and opens the run.
func (r *Registry) Starting(ctx context.Context, dom *domain.Domain) error {
	if err := r.CheckNotDeleted(dom.UUID); err != nil { // Preparing is not called for a migration
		return err
	}
	r.notePrepared(dom.UUID, r.engine.Uptime())
	if err := r.checkWatchdog(ctx, dom.UUID); err != nil {
		return err
	}

	guestHold, registered := r.recordHold(dom.UUID)
	if !registered {
		if r.Restarting(dom.UUID) {
			return inUse("it is no longer registered, so it is not restarted automatically")
		}
		r.logFailure(dom.UUID, r.claimCopy(dom.UUID))
		return r.states.Starting(ctx, dom)
	}

	defer r.recheck(dom.UUID)
	return r.inTurn(ctx, dom.UUID, func() error {
		volume := r.volumeOf(guestHold)
		if guestHold.Phase == model.PhaseIncoming {
			return r.expectArrival(ctx, dom.UUID, volume)
		}
		return r.openRun(ctx, dom, volume)
	})
}

// openRun stores the run of a guest that is admitted, and notes it as this host's own. The caller has the guest's turn.
func (r *Registry) openRun(ctx context.Context, dom *domain.Domain, volume model.Volume) error {
	var changes hostChanges
	var serial uint64
	err := r.updateRecord(ctx, dom.UUID, volume, func(draft *recordDraft) (err error) {
		changes, err = r.admit(ctx, draft, dom)
		serial = draft.Run.Serial
		return err
	})
	if err != nil {
		return err
	}

	r.withGuest(dom.UUID, func(g *guestMemory) {
		g.since = r.engine.Now()
		if g.restart != nil {
			g.restart.counted = true
		}
	})
	return r.noteAgreement(dom.UUID, changes, func(n *note) {
		n.Serial = serial
		n.Own = true
		n.End = nil
	})
}

// admit merges the changes of all hosts and opens a run, unless the guest must not start with this host's definition. It
// returns this host's copy with the state that it has installed.
func (r *Registry) admit(ctx context.Context, draft *recordDraft, dom *domain.Domain) (hostChanges, error) {
	automatic := r.Restarting(draft.uuid)
	changes, local, err := r.localChanges(draft.uuid, dom.Name, true)
	if err != nil {
		return hostChanges{}, err
	}
	heard, err := r.mergeHosts(ctx, draft, changes, dom.Name, automatic)
	if err != nil {
		return hostChanges{}, err
	}

	resumes, err := r.checkImage(ctx, dom, draft.Guest)
	if err != nil {
		return hostChanges{}, err
	}
	start := startAttempt{name: dom.Name, local: local, changes: changes, automatic: automatic, resumes: resumes}
	if err := r.checkDefinition(draft, start); err != nil {
		return hostChanges{}, err
	}
	self, err := r.hosts.self(ctx, draft.volume.VG)
	if err != nil {
		return hostChanges{}, err
	}

	if !resumes {
		if err := draft.FollowFirmware(draft.sections); err != nil {
			return hostChanges{}, err
		}
	}
	if err := r.installState(draft, local, changes); err != nil {
		return hostChanges{}, err
	}
	if err := r.overruleSilent(ctx, draft, heard); err != nil {
		return hostChanges{}, err
	}

	if automatic {
		draft.Run.Attempts = append(draft.Run.Attempts, registration.Attempt{Host: r.engine.Host})
	} else {
		draft.Run.Attempts = nil
	}
	draft.Run.Begin(self)
	draft.Run.Starting = automatic
	return changes, nil
}

// startAttempt is what decides whether a guest may start with this host's definition.
type startAttempt struct {
	name      string
	local     localCopy
	changes   hostChanges
	automatic bool // it is an automatic restart
	resumes   bool // from a managed-save image, which contains the definition with which the guest was running
}

// checkDefinition refuses a start with a definition that is disputed or not the newest, and a restart without a disk.
func (r *Registry) checkDefinition(draft *recordDraft, start startAttempt) error {
	if len(draft.Conflicts) > 0 && !start.automatic && !start.resumes {
		return r.conflictError(start.name, draft.Guest)
	}

	isNewest := start.changes.relationTo(draft.Guest) == registration.Current
	resumesDefinedGuest := start.resumes && start.local.domain != nil
	if !isNewest && !resumesDefinedGuest {
		advice := api.Textf("start it again in a moment, or see %s", api.Advise("virtlvm status"))
		if problem := r.Problem(draft.uuid); problem != "" {
			advice = api.Text{Message: problem}
		}
		return inUse("the guest is registered, and %s does not have its newest definition yet; %s", r.engine.Host, advice)
	}

	// A local disk may have been attached since automatic restarts were enabled.
	if lastHost := draft.Run.Host.Name; start.automatic && lastHost != r.engine.Host {
		if disk := r.LocalDisk(start.local.domain); disk != "" {
			return inUse("%s, and its data is on %s", disk, lastHost)
		}
	}
	return nil
}

// mergeHosts merges this host's changes and fetches those of the others. It returns the hosts that have answered. It
// fails if a host that is known to have changes does not answer, or if an automatic restart is no longer due.
func (r *Registry) mergeHosts(ctx context.Context, draft *recordDraft, own hostChanges, name string, automatic bool) ([]string, error) {
	tableAge := recent
	timeout := pullTimeout
	switch {
	case automatic: // the supervisor has just read the table
		timeout = restartPullTimeout
	case draft.Run.Open: // only a fresh table tells whether the host of that run is lost
		tableAge = 0
	}
	table, err := r.hosts.table(ctx, draft.volume.VG, tableAge)
	if err != nil {
		return nil, err
	}

	others := r.hosts.others(ctx, draft.volume.VG, recent)
	remote := r.engine.Remote
	if needsNobody := checkHeard(draft, table, []string{r.engine.Host}, name) == nil; needsNobody {
		remote = remote.Impatient()
	}
	answers, missing := pullChanges(ctx, remote, changesQuery{UUID: draft.uuid, Name: name}, others, timeout)
	missing.Log(ctx, "fetch the changes of a host") // checkHeard knows whose are needed
	answers = append(hosts.Answers[hostChanges]{{Host: r.engine.Host, Value: own}}, answers...)
	r.mergeAnswers(ctx, draft, answers)
	heard := answers.Hosts()

	if automatic {
		err = checkRestartDue(draft, table)
	} else {
		err = checkHeard(draft, table, heard, name)
	}
	if err != nil {
		return nil, err
	}
	return heard, nil
}

// mergeAnswers merges the changes of several hosts.
func (r *Registry) mergeAnswers(ctx context.Context, draft *recordDraft, answers hosts.Answers[hostChanges]) {
	// The record may lack several migrations in a row. Each round follows at least one of them.
	for range answers {
		for _, answer := range answers {
			r.handOver(ctx, draft, answer.Host, answer.Value.End)
		}
	}
	for _, answer := range answers {
		draft.mergeStopped(answer.Value)
	}
}

// checkRestartDue verifies under the record's lock that an automatic restart is due. It first applies a stop that a host
// has only tagged.
func checkRestartDue(draft *recordDraft, table map[int]lease.Host) error {
	if stopTagged(draft.volume, draft.Run) {
		draft.Run.Stop()
	}
	if condition := draft.Condition(table); condition != registration.Due {
		return inUse("its automatic restart is no longer due (%s)", condition)
	}
	return nil
}

// checkHeard refuses a start without the answer of a host that has the final state of the last run, unless it is lost,
// or that has tagged an edit. It does not apply to an automatic restart.
func checkHeard(draft *recordDraft, table map[int]lease.Host, heard []string, name string) error {
	lastHost := draft.Run.Host
	lost, _ := lastHost.Lost(table)
	if draft.Run.Open && !lost && !slices.Contains(heard, lastHost.Name) {
		return undetermined("it last ran on %s, which has not stored its final NVRAM and TPM state "+
			"and does not respond; see 'virtlvm status' on that host or, "+
			"if it is gone for good, unregister the guest and register it again", lastHost.Name)
	}

	for _, host := range editors(draft.volume) {
		if !slices.Contains(heard, host) {
			return undetermined("its definition was edited on %s, which has not stored the edit and does not respond; "+
				"to start it without that edit, run %s", host, api.Advise("virtlvm guest resolve %s --keep %s", name, api.KeepStored))
		}
	}
	return nil
}

// Started implements lifecycle.Registry. From now on, the guest is wanted running.
func (r *Registry) Started(ctx context.Context, uuid string) {
	r.notePrepared(uuid, 0)
	guestHold, registered := r.recordHold(uuid)
	if !registered {
		r.discarded.Delete(uuid)
		r.logFailure(uuid, r.states.Started(uuid))
		return
	}

	switch guestHold.Phase {
	case model.PhaseIncoming:
		r.logFailure(uuid, r.noteStateBeforeArrival(uuid, guestHold.Guest))
	case model.PhaseHeld:
		r.noteSpentImage(ctx, uuid, guestHold.Guest)
		r.logFailure(uuid, r.markWanted(ctx, uuid, guestHold))
	}
}

// noteSpentImage notes the managed-save image that a guest has at its start, so that it counts as outdated. libvirt removes
// the image from which it has resumed, but not one that 'virsh create' has bypassed.
func (r *Registry) noteSpentImage(ctx context.Context, uuid, name string) {
	spent, err := r.files.image(&domain.Domain{Name: name})
	tolerate.Log(ctx, "read a managed-save image", err) // the start has checked that it is readable
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) { n.Spent = spent }))
}

// markWanted records that the start of a guest has succeeded.
func (r *Registry) markWanted(ctx context.Context, uuid string, guestHold model.Hold) error {
	return r.inTurn(ctx, uuid, func() error {
		return r.updateRecord(ctx, uuid, r.volumeOf(guestHold), func(draft *recordDraft) error {
			draft.Run.Wanted = true
			draft.Run.Started = r.engine.Now().UTC()
			draft.Run.Starting = false
			return nil
		})
	})
}
