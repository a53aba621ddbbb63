package policy

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/calendar"
	"virtlvm/internal/backup/retention"
	"virtlvm/internal/base/timezone"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/policyedit"
	"virtlvm/internal/command/shared/refuse"
)

// setter implements backup.policy-set.
type setter struct {
	policyedit.Editor[api.BackupPolicySetArgs, setPlan]
}

func (k setter) declare() command.Kind {
	declared := k.Type(k.plan, k.explain)
	declared.Brief = true
	declared.Work = kind.Direct(k.finish)
	return kind.New(k.Engine, declared)
}

type setPlan struct {
	Old  api.BackupPolicy `json:"old,omitzero"`
	New  api.BackupPolicy `json:"new"`
	Next string           `json:"next"` // time of the next run
	// Identify is set if the remote answers, and the cluster does not know it yet.
	Identify bool `json:"identify,omitempty"`
}

// Apply implements policyedit.Edit.
func (p setPlan) Apply(d policy.Document) error {
	now := policyedit.AsJSON(d.Policies[p.New.Name])
	if now != policyedit.AsJSON(p.Old) && now != policyedit.AsJSON(p.New) {
		return policyedit.ErrOutdated
	}
	d.Set(p.New)
	return nil
}

// Summary implements policyedit.Edit.
func (p setPlan) Summary() []api.Text {
	return []api.Text{api.Textf("backup policy %s is set", p.New.Name), api.Textf("next run: %s", p.Next)}
}

// Result implements policyedit.Edit.
func (p setPlan) Result() any { return p.New }

var validName = regexp.MustCompile(`^\w[\w.-]{0,63}$`)

func (k setter) plan(ctx context.Context, a api.BackupPolicySetArgs) (command.Plan, error) {
	if !validName.MatchString(a.Name) {
		return command.Plan{}, refuse.BadRequest("invalid policy name %q; use up to 64 letters, digits, dots, dashes and underscores", a.Name)
	}
	d, err := k.Policies().Read(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	p := setPlan{Old: d.Policies[a.Name]}
	if err := checkResumedCopy(p.Old, a, d); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkResumedDirectory(ctx, p.Old, a); err != nil {
		return command.Plan{}, err
	}
	if a.Resume {
		a, err = resuming(p.Old, a)
		if err != nil {
			return command.Plan{}, err
		}
	}
	p.New, err = merged(p.Old, a, k.Now())
	if err != nil {
		return command.Plan{}, err
	}
	p.New.Since = p.Old.Since
	if timing(p.New) != timing(p.Old) {
		p.New.Since = k.Now().UTC()
	}
	if p.Old.Name == "" {
		p.New.Created = p.New.Since
	}
	if a.Compress != nil {
		p.New.Compress = *a.Compress
	}
	if err := check(p.New); err != nil {
		return command.Plan{}, err
	}
	if len(p.New.Tags) > 0 && (a.Tags != nil || p.Old.Resume != nil) {
		k.warnOfUnknownTags(ctx, p.New.Tags)
	}
	if err := k.planSchedules(ctx, &p); err != nil {
		return command.Plan{}, err
	}
	if err := k.planDirectory(ctx, &p, a.Dir); err != nil {
		return command.Plan{}, err
	}
	if err := k.planCopy(ctx, &p, a, d); err != nil {
		return command.Plan{}, err
	}
	if p.New.Retention == (api.Retention{}) && p.New.KeepDeleted == 0 {
		api.Warn(ctx, api.WarnOther, "", "it has no retention rule, so it never removes a backup")
	}
	api.WarnAll(ctx, api.WarnOther, k.unknownGuests(ctx, a.Guests))
	if a.Dir != "" {
		if err := k.tryEverywhere(ctx, p.New); err != nil {
			return command.Plan{}, err
		}
	}
	k.WarnUnprotected(ctx, d, p)
	return policyedit.Encode(p, a.Name)
}

// timing is what decides when a guest is due.
func timing(p api.BackupPolicy) string {
	schedules := []string{p.Schedule, p.Verify, cmp.Or(p.Test, api.Never), p.TestRemote}
	return policyedit.AsJSON([]any{p.Guests, p.Tags, p.AllTags, p.Except, schedules, p.TimeZone})
}

// resuming adds the schedules that a policy had before cluster.restore, and has its directory checked.
func resuming(p api.BackupPolicy, a api.BackupPolicySetArgs) (api.BackupPolicySetArgs, error) {
	if p.Resume == nil {
		return a, refuse.BadRequest("policy %s was not suspended by a restore of the cluster; specify its --schedule instead", a.Name)
	}
	a.Schedule = cmp.Or(a.Schedule, p.Resume.Schedule)
	a.Verify = cmp.Or(a.Verify, p.Resume.Verify)
	a.Test = cmp.Or(a.Test, p.Resume.Test)
	a.Dir = cmp.Or(a.Dir, p.Dir)
	if p.CopyTo != "" {
		a.CopyTo = cmp.Or(a.CopyTo, &p.CopyTo)
	}
	return a, nil
}

// merged applies the arguments, except for the directory, to a policy or to the defaults.
func merged(p api.BackupPolicy, a api.BackupPolicySetArgs, now time.Time) (api.BackupPolicy, error) {
	if p.Name == "" {
		p = api.BackupPolicy{
			Name: a.Name, Guests: []string{"*"}, Schedule: "daily", Verify: "monthly", TimeZone: calendar.LocalZone(), Parallel: 2,
			Compress: true,
		}
	}
	schedule, zone := calendar.Split(cmp.Or(a.Schedule, p.Schedule))
	verify, verifyZone := calendar.Split(cmp.Or(a.Verify, p.Verify))
	test, testZone := calendar.Split(cmp.Or(a.Test, p.Test, api.Never))
	testRemote, remoteZone := calendar.Split(cmp.Or(a.TestRemote, p.TestRemote, api.Never))
	p.TestRemote = testRemote
	if testRemote == api.Never {
		p.TestRemote = ""
	}
	p.OperatorBackups = *cmp.Or(a.OperatorBackups, &p.OperatorBackups)
	p.Bandwidth = *cmp.Or(a.Bandwidth, &p.Bandwidth)
	p.Test = test
	p.Schedule = schedule
	p.Verify = verify
	p.TimeZone = cmp.Or(a.TimeZone, timezone.Resolve(zone, p.TimeZone, now), p.TimeZone)
	isOtherZone := func(z string) bool { return z != "" && timezone.Resolve(z, p.TimeZone, now) != p.TimeZone }
	if slices.ContainsFunc([]string{zone, verifyZone, testZone, remoteZone}, isOtherZone) {
		return p, refuse.BadRequest("all schedules of a policy use its time zone, %s; specify another one only with --time-zone", p.TimeZone)
	}
	if a.AllTags && len(a.Tags) == 0 {
		return p, refuse.BadRequest("all_tags requires tags")
	}
	if a.Schedule != "" {
		p.Resume = nil
	}
	if a.Guests != nil || a.Tags != nil {
		p.Guests = append([]string{}, a.Guests...)
		p.Tags = api.SortedSet(a.Tags)
		p.AllTags = a.AllTags && len(p.Tags) > 1
	}
	p.Except = *cmp.Or(a.Except, &p.Except)
	p.Last = *cmp.Or(a.Last, &p.Last)
	p.Daily = *cmp.Or(a.Daily, &p.Daily)
	p.Weekly = *cmp.Or(a.Weekly, &p.Weekly)
	p.Monthly = *cmp.Or(a.Monthly, &p.Monthly)
	p.Yearly = *cmp.Or(a.Yearly, &p.Yearly)
	p.KeepDeleted = *cmp.Or(a.KeepDeleted, &p.KeepDeleted)
	p.Parallel = *cmp.Or(a.Parallel, &p.Parallel)
	return p, nil
}

// maxOperatorBackups is the largest value of --operator-backups.
const maxOperatorBackups = 100

func check(p api.BackupPolicy) error {
	switch {
	case len(p.Guests)+len(p.Tags) == 0:
		return refuse.BadRequest("specify at least one guest, pattern or tag")
	case p.Parallel < 1:
		return refuse.BadRequest("invalid number of parallel backups: %d; specify at least 1", p.Parallel)
	case p.OperatorBackups < 0 || p.OperatorBackups > maxOperatorBackups:
		return refuse.BadRequest("invalid number of backups for operators: %d; specify 0 to %d", p.OperatorBackups, maxOperatorBackups)
	case !timezone.Valid(p.TimeZone):
		return refuse.BadRequest("unknown time zone %q; see %s", p.TimeZone, api.Advise("timedatectl list-timezones"))
	}
	return cmp.Or(policy.CheckPatterns(slices.Concat(p.Guests, p.Except)), api.CheckTags(p.Tags...),
		retention.Check(p.Retention), refuse.InvalidBandwidth(p.Bandwidth), checkKeepDeleted(p.KeepDeleted))
}

// checkKeepDeleted requires a day, which also refuses a number of days in place of seconds.
func checkKeepDeleted(seconds int64) error {
	if seconds == 0 {
		return nil
	}
	period, err := api.AgeOf("time to keep the backups of deleted guests", seconds)
	if err != nil {
		return err
	}
	if period < api.Day {
		return refuse.BadRequest("cannot keep the backups of deleted guests for only %s; specify at least 1d", api.FormatPeriod(period))
	}
	return nil
}

func (k setter) planSchedules(ctx context.Context, p *setPlan) error {
	c := calendar.Calendar{Runner: k.Files.Runner()}
	for _, event := range []string{cmp.Or(p.New.TestRemote, api.Never), p.New.Test, p.New.Verify, p.New.Schedule} {
		p.Next = api.Never
		if event == api.Never {
			continue
		}
		next, err := c.Next(ctx, event, p.New.TimeZone, k.Now())
		if next.IsZero() {
			return cmp.Or(err, refuse.BadRequest("the schedule %q has no run in the future; correct it, or specify %q", event, api.Never))
		}
		zone, _ := time.LoadLocation(p.New.TimeZone) //nolint:errcheck // Next has loaded it
		p.Next = next.In(zone).Format(time.DateTime + " MST")
	}
	return nil
}

// planDirectory records the mount that a directory is on. Specifying it again while that is missing is refused.
func (k setter) planDirectory(ctx context.Context, p *setPlan, dir string) (err error) {
	switch {
	case dir == "" && p.Old.Dir == "":
		return refuse.BadRequest("policy %s does not exist; to create it, specify its backup directory with --dir", p.New.Name)
	case dir == "":
		return nil
	}
	p.New.Dir, p.New.Mount, err = k.BackupRoots().BackupMount(ctx, dir, "")
	isSameDirectory := err == nil && p.New.Dir == p.Old.Dir
	if isSameDirectory {
		_, _, err = k.BackupRoots().BackupMount(ctx, dir, p.Old.Mount)
	}
	if p.New.Mount == "" {
		api.Warn(ctx, api.WarnOther, k.Host, "%s is on the root file system of %s; "+
			"if it should be a share, mount that and repeat the command", dir, k.Host)
	}
	return err
}

// unknownGuests warns about the names that may be misspelled.
func (k setter) unknownGuests(ctx context.Context, patterns []string) (warnings []string) {
	for _, name := range patterns {
		if strings.ContainsAny(name, `*?[\`) {
			continue
		}
		if _, err := k.Lookup().Resolve(ctx, name); api.KindOf(err) == api.KindNotFound {
			warnings = append(warnings, "there is no guest "+name+" yet")
		}
	}
	return warnings
}

// warnOfUnknownTags warns about the tags that may be misspelled.
func (k setter) warnOfUnknownTags(ctx context.Context, tags []string) {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		return
	}
	for _, tag := range tags {
		if !slices.ContainsFunc(all.Copies, func(c lookup.Copy) bool { return slices.Contains(c.Tags, tag) }) {
			api.Warn(ctx, api.WarnOther, "", "no guest has the tag %s yet", tag)
		}
	}
}
