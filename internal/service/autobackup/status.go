package autobackup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/policy"
)

func sortStatus(all []api.BackupStatus) {
	slices.SortFunc(all, func(a, b api.BackupStatus) int {
		return cmp.Or(cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Policy, b.Policy))
	})
}

// LastStatus returns the status of the guests with a policy or a test at the last pass. It must not be modified.
func (s *Scheduler) LastStatus() []api.BackupStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// Policies answers api.RouteBackupPolicies.
func (s *Scheduler) Policies(ctx context.Context) ([]api.BackupPolicy, error) {
	d, err := s.Store.Read(view.Ensure(ctx))
	all := slices.AppendSeq([]api.BackupPolicy{}, maps.Values(d.Policies))
	slices.SortFunc(all, func(a, b api.BackupPolicy) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// Status is StatusOf for all guests.
func (s *Scheduler) Status(ctx context.Context) ([]api.BackupStatus, error) {
	return s.StatusOf(ctx, "")
}

// StatusOf answers api.RouteBackupStatus for the guests with a name or a UUID, or for all if that is empty.
func (s *Scheduler) StatusOf(ctx context.Context, guest string) ([]api.BackupStatus, error) {
	d, err := s.Store.Read(view.Ensure(ctx))
	if err != nil {
		return nil, err
	}
	cluster, err := s.Named(ctx, guest)
	if err != nil {
		return nil, err
	}
	keepNamed(d, guest, cluster)
	now, all := s.Now(), []api.BackupStatus{}
	for uuid := range s.deleted(ctx, d, cluster) {
		delete(d.Guests, uuid)
	}
	for _, g := range cluster.Guests {
		if !strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			d.Guests[g.UUID] = d.Under(g.UUID, g.Name, g.Tags, now)
		}
	}
	runs, err := d.Runs(ctx, s.Calendar, now)
	all = append(all, markUnshared(d.Status(runs, now), s.Sharing.findings(ctx, d))...)
	sortStatus(all)
	return all, err
}

// keepNamed removes from a document the guests that neither have a name or UUID there, nor have been found by it.
func keepNamed(d policy.Document, guest string, found api.ClusterGuests) {
	filter := api.GuestFilter{Guest: guest}
	maps.DeleteFunc(d.Guests, func(uuid string, g policy.Guest) bool {
		return !filter.Names(g.Name, uuid) && !slices.ContainsFunc(found.Guests, func(c api.ClusterGuest) bool { return c.UUID == uuid })
	})
}
