package activation

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// endHopeless ends a migration whose destination is dead. libvirt would go on with it until TCP gives up, a
// quarter of an hour later, and the guest's volumes stay shared meanwhile. The error says what is wrong until
// the migration has ended.
func (m *Manager) endHopeless(ctx context.Context, h model.Hold) error {
	if m.Now().Sub(time.UnixMilli(h.Since)) < time.Minute || !m.Off(ctx, h.Grant.Peer) {
		return nil // sanlock needs longer than that to call a host dead
	}
	if !m.silent(ctx, h.Grant.Peer) {
		return nil // it has left the lockspaces in order
	}
	// Only where the guest's CPUs run here can they never have run there.
	snap, err := m.Guests.Observe()
	if g := snap.ByUUID[h.Owner]; err != nil || g.State != "running" || !granted(h.Grant, g.Job) {
		return nil
	}
	dead := fmt.Sprintf("%s is dead, to which guest %s is being migrated", h.Grant.Peer, show(h.Guest))
	if err := m.abortJob(ctx, h); err != nil {
		return fmt.Errorf("%s, and libvirt does not end that (%w): run 'virsh domjobabort %s' on %s", dead, err, h.Guest, m.Host)
	}
	return fmt.Errorf("%s: libvirt has been told to end that", dead)
}

// abortJob lets libvirt end the migration of a guest of this host, and journals that.
func (m *Manager) abortJob(ctx context.Context, h model.Hold) error {
	id, err := m.beginOwn(ctx, store.Intent{
		Kind: "abort", Argv: []string{"virDomainAbortJob", h.Guest}, Cause: h.Grant.Peer + " is dead", BootID: m.BootID,
	}, store.HoldChange{})
	if err != nil {
		return err
	}
	defer m.disown(id)
	err = m.AbortJob(ctx, h.Owner)
	if jerr := m.Journal.Finish(ctx, id, abortResult(err), store.HoldChange{}); jerr != nil {
		m.Log.Error("cannot journal the result of a command", "command_id", id, "err", jerr)
	}
	m.Log.Warn("told libvirt to end a migration to a dead host", "guest", h.Guest, "to", h.Grant.Peer, "err", err)
	return err
}
