package offsite

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/retention"
)

// Rules are the retention rules of a policy.
type Rules struct {
	api.Retention
	TimeZone string `json:"time_zone"`
}

// expire removes the chains that end before the one with the latest backup, unless a rule keeps one of their backups. A
// failure is only a note, because the credentials may not allow deletions.
func (u *Upload) expire(ctx context.Context, latest Entry) {
	expired := slices.DeleteFunc(slices.Clone(u.guest.Chains), func(c Chain) bool {
		return len(u.Keep) == 0 || c.Dir == latest.Chain.Dir || slices.Max(append([]string{backupdir.IDOf(firstName(c))}, c.IDs...)) > latest.ID
	})
	entries := slices.DeleteFunc(u.guest.Entries(), func(e Entry) bool { return e.ID > latest.ID })
	intact := slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return e.Chain.Damaged() })
	for _, rules := range u.Keep {
		for _, e := range slices.Concat(rules.kept(entries), rules.kept(intact)) {
			expired = slices.DeleteFunc(expired, func(c Chain) bool { return c.Dir == e.Chain.Dir })
		}
	}
	for _, c := range expired {
		if err := u.remove(ctx, c); err != nil {
			u.result.Notes = append(u.result.Notes, "an expired chain remains: "+err.Error())
			return
		}
		u.result.Expired++
	}
}

func firstName(c Chain) string { return slices.Min(slices.Collect(maps.Keys(c.files))) }

func (r Rules) kept(entries []Entry) (all []Entry) {
	zone, err := time.LoadLocation(r.TimeZone)
	if err != nil || r.Retention == (api.Retention{}) {
		return entries
	}
	var times []time.Time
	for _, e := range entries {
		times = append(times, backupdir.TimeOf(e.ID).In(zone))
	}
	reasons, _ := retention.Apply(r.Retention, times)
	for i, e := range entries {
		if reasons[i] != nil {
			all = append(all, e)
		}
	}
	return all
}

// remove deletes the manifests first, the latest of them first, so that every backup that is listed is complete. It leaves
// files that no backup can have.
func (u *Upload) remove(ctx context.Context, c Chain) error {
	s, err := u.Remote.Open(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	var names []string
	for _, id := range slices.Backward(c.IDs) {
		names = append(names, backupdir.ManifestName(id))
	}
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		whole, _, _ := strings.Cut(name, ".part")
		if !slices.Contains(names, name) && (backupdir.IDOf(whole) != "" || name == damagedName) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		if err := s.Delete(ctx, path.Join(c.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}
