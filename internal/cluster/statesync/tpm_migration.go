package statesync

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/running"
)

// keepsSharedTPMSince is a version of libvirt that is known to keep TPM state on a shared file system when an incoming migration
// fails. 9.0 deletes it with the transient guest (qemuMigrationDstFinishActive).
const keepsSharedTPMSince = 11_003_000

// Migrating can refuse the migrate hook of a guest whose state would be lost. granted is the domain with the grant of a live migration,
// or nil. Migrating returns it, with any changes of its own.
func (s *States) Migrating(ctx context.Context, dom *domain.Domain, granted []byte) ([]byte, error) {
	if !s.engine.Remote.Configured() {
		return granted, nil
	}
	if holds := s.engine.Holds.HoldsBy(dom.UUID); len(holds) > 0 {
		return s.protectTPM(ctx, dom, holds[0].Grant.Peer, granted)
	}
	if s.registry.HasNote(dom.UUID) || s.registry.Liveness(dom.UUID) != running.Gone || len(s.locations(dom)) == 0 {
		return granted, nil
	}
	return granted, s.receiveOffline(ctx, dom)
}

// receiveOffline fetches the state of an unregistered guest in an offline migration, before the source can delete it.
func (s *States) receiveOffline(ctx context.Context, dom *domain.Domain) error {
	if !s.engine.Resolver.UsesManaged(ctx, dom) {
		return nil
	}
	safe, silent := s.askSafe(ctx, dom)
	if safe {
		return nil
	}
	hasTPM := s.tpmPath(dom) != ""
	if hasTPM && len(silent) > 0 {
		return undetermined("cannot read its TPM state on %s: %s; libvirt does not copy that state, so try again, "+
			"or use 'virtlvm guest move --to-host'", silent[0].Host, executor.PeerMessage(silent[0].Err))
	}

	err := s.receive(ctx, dom)
	if hasTPM {
		return err
	}
	tolerate.Log(ctx, "fetch the NVRAM of a guest", err) // libvirt leaves it on the source, where a start finds it
	return nil
}

// receive fetches the newest state of a guest whose definition is arriving, and declares it the newest.
func (s *States) receive(ctx context.Context, dom *domain.Domain) error {
	subject, _, err := s.subjectOf(ctx, dom)
	if err != nil || subject.vg == "" {
		return err
	}
	subject.arriving = true
	survey, err := s.fetchNewest(ctx, subject)
	if err != nil || survey.runsOn != "" {
		return err
	}
	return s.update(dom.UUID, func(n *stateNote) { n.DeclaredNewest = true })
}

// protectTPM refuses a live migration in which libvirt would destroy TPM state that the source is using. If this host does not
// define the guest, it returns granted with the request to keep that state when the guest stops.
func (s *States) protectTPM(ctx context.Context, dom *domain.Domain, source string, granted []byte) ([]byte, error) {
	i := slices.IndexFunc(dom.TPMs, func(tpm domain.TPM) bool { return tpm.Backend == "emulator" })
	if i < 0 {
		return granted, nil
	}
	if why := s.resolver.TPMBlocker(dom); why != "" {
		return nil, api.NewError(api.KindUnsupported, why)
	}
	defined, err := s.registry.FindDefinition(dom.UUID, dom.Name)
	if err != nil {
		return nil, err
	}

	isTransient := defined == nil
	isFile := dom.TPMs[i].SourceType == "file"
	if isFile || isTransient {
		if err := s.checkTPMUnshared(ctx, dom, source, isFile); err != nil {
			return nil, err
		}
	}
	if !isTransient || granted == nil {
		return granted, nil
	}
	return domainedit.WithPersistentTPM(granted)
}

// checkTPMUnshared refuses TPM state that this host shares with the source, unless libvirt is known to leave it alone.
func (s *States) checkTPMUnshared(ctx context.Context, dom *domain.Domain, source string, isFile bool) error {
	locations := gueststate.Locations(dom, s.resolver)
	i := slices.IndexFunc(locations, func(l gueststate.Location) bool { return l.Name == gueststate.TPM })
	if i < 0 {
		return nil
	}
	path := locations[i].Path

	shared := s.resolver.Shared(path)
	if shared && !isFile && s.keepsSharedTPM(ctx) {
		return nil
	}
	if !shared && source != "" {
		var err error
		shared, err = prereq.Host{Resolver: s.resolver}.SharesWith(ctx, s.engine.Remote, source, dom.UUID, path)
		if err != nil {
			return undetermined("cannot determine whether %s shares its TPM state %s: %s; try again",
				source, path, executor.PeerMessage(err))
		}
	}

	switch {
	case !shared:
		return nil
	case isFile:
		return api.NewError(api.KindUnsupported, domain.TPMOverwritten(path))
	}
	return api.Errorf(api.KindUnsupported, "both hosts share its TPM state %s, which libvirt would delete if the migration failed, "+
		"because %s does not define the guest; run %s first", path, s.engine.Host, api.Advise("virtlvm guest register %s", dom.Name))
}

// keepsSharedTPM reports whether this host's libvirt is known to be keepsSharedTPMSince or later. Asking accesses no domain.
func (s *States) keepsSharedTPM(ctx context.Context) bool {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	version, err := s.libvirtVersion(ctx)
	tolerate.Log(ctx, "read the version of libvirt", err) // the migration is refused
	return version >= keepsSharedTPMSince
}
