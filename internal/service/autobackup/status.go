package autobackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/config/parse"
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

// Status returns that of all guests, without proofs.
func (s *Scheduler) Status(ctx context.Context) ([]api.BackupStatus, error) {
	return s.Query(ctx, api.BackupStatusQuery{})
}

// Query answers api.RouteBackupStatus.
func (s *Scheduler) Query(ctx context.Context, q api.BackupStatusQuery) ([]api.BackupStatus, error) {
	required, err := parse.Requirement(q.Require)
	if err != nil && q.Require != "" {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	d, err := s.Store.Read(view.Ensure(ctx))
	if err != nil {
		return nil, err
	}
	cluster, err := s.Named(ctx, q.Guest)
	if err != nil {
		return nil, err
	}
	keepNamed(d, q.Guest, cluster)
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
	if q.Proof || q.Require != "" {
		s.addProofs(ctx, d, all, required)
	}
	return all, err
}

// keepNamed removes from a document the guests that neither have a name or UUID there, nor have been found by it.
func keepNamed(d policy.Document, guest string, found api.ClusterGuests) {
	filter := api.GuestFilter{Guest: guest}
	maps.DeleteFunc(d.Guests, func(uuid string, g policy.Guest) bool {
		return !filter.Names(g.Name, uuid) && !slices.ContainsFunc(found.Guests, func(c api.ClusterGuest) bool { return c.UUID == uuid })
	})
}

// addProofs reads the backup directories for some entries.
func (s *Scheduler) addProofs(ctx context.Context, d policy.Document, all []api.BackupStatus, required parse.BackupRequirement) {
	if len(all) == 0 {
		return
	}
	only := all[0].UUID
	if slices.ContainsFunc(all, func(entry api.BackupStatus) bool { return entry.UUID != only }) {
		only = ""
	}
	var unknown []string
	backups := map[string][]api.Backup{}
	for _, dir := range s.Backups(ctx, only) {
		if dir.Problem != "" {
			unknown = append(unknown, fmt.Sprintf("%s cannot read %s: %s", dir.Host, cmp.Or(dir.Dir, "its backups"), dir.Problem))
		}
		for _, b := range dir.Backups {
			backups[b.UUID] = append(backups[b.UUID], b)
		}
	}
	delete(backups, "") // those of no known guest

	for i, entry := range all {
		proof := d.Proof(entry.UUID, backups[entry.UUID])
		proof.Unknown = unknown
		proof.Unmet = unmet(required, proof, s.Now())
		all[i].Proof = &proof
	}
}
