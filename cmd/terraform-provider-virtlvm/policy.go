package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/calendar"
	"virtlvm/internal/config/parse"
)

// policy is virtlvm_backup_policy.
type policy struct {
	ID            types.String `tfsdk:"id"`
	Name          types.String `tfsdk:"name"`
	Dir           types.String `tfsdk:"dir"`
	ResolvedDir   types.String `tfsdk:"resolved_dir"`
	Guests        types.Set    `tfsdk:"guests"`
	Tags          types.Set    `tfsdk:"tags"`
	AllTags       types.Bool   `tfsdk:"all_tags"`
	Except        types.Set    `tfsdk:"except"`
	Schedule      types.String `tfsdk:"schedule"`
	Verify        types.String `tfsdk:"verify"`
	Test          types.String `tfsdk:"test"`
	TimeZone      types.String `tfsdk:"time_zone"`
	KeepLast      types.Int64  `tfsdk:"keep_last"`
	KeepDaily     types.Int64  `tfsdk:"keep_daily"`
	KeepWeekly    types.Int64  `tfsdk:"keep_weekly"`
	KeepMonthly   types.Int64  `tfsdk:"keep_monthly"`
	KeepYearly    types.Int64  `tfsdk:"keep_yearly"`
	KeepDeleted   types.String `tfsdk:"keep_deleted"`
	Parallel      types.Int64  `tfsdk:"parallel"`
	Bandwidth     types.Int64  `tfsdk:"bandwidth"`
	Compress      types.Bool   `tfsdk:"compress"`
	CopyTo        types.String `tfsdk:"copy_to"`
	Unencrypted   types.Bool   `tfsdk:"unencrypted"`
	CopyBandwidth types.Int64  `tfsdk:"copy_bandwidth"`
	ChainDays     types.Int64  `tfsdk:"chain_days"`

	TestRemote      types.String `tfsdk:"test_remote"`
	OperatorBackups types.Int64  `tfsdk:"operator_backups"`

	Timeouts timeouts.Value `tfsdk:"timeouts"`
}

type policies struct{}

func (policies) schema() schema.Schema {
	const most = 1 << 20
	event := func(fallback, description string) schema.StringAttribute {
		description += " Defaults to `" + fallback + "`."
		return schema.StringAttribute{
			Optional: true, Computed: true, Default: stringdefault.StaticString(fallback), Description: description, Validators: checked(checkEvent),
		}
	}
	attributes := map[string]schema.Attribute{
		"id": schema.StringAttribute{Computed: true, Description: "Its name."},
		"name": schema.StringAttribute{
			Required: true, Description: "A change replaces the policy; the new one prunes no earlier backup.",
		},
		"dir":          schema.StringAttribute{Required: true, Description: "The backup directory on every host."},
		"resolved_dir": schema.StringAttribute{Computed: true, Description: "That directory without symbolic links."},
		"guests":       setAttribute("Names and patterns. Without guests and tags, it selects all."),
		"tags":         setAttribute("It also selects the guests that have any of these.", check(checkTag)),
		"all_tags":     schema.BoolAttribute{Optional: true, Description: "A guest needs all of the tags instead."},
		"except":       setAttribute("Names and patterns to leave out."),
		"schedule":     event("daily", "When it creates backups: a calendar event, or never."),
		"verify":       event("monthly", "When it verifies them."),
		"test":         event(api.Never, "When it boots the latest."),
		"time_zone":    schema.StringAttribute{Optional: true, Computed: true, Description: "By default that of the host."},
		"parallel":     numberAttribute(2, 1, most, "Backups at a time on each host."),
		"bandwidth":    numberAttribute(0, 0, most, "MiB/s for each run; 0 for no limit."),
		"compress":     schema.BoolAttribute{Optional: true, Description: "By default, a new policy compresses if all hosts can."},
		"copy_to": schema.StringAttribute{
			Optional: true, Validators: matching(`[^/]$`, "a remote without a final slash"), Description: "The remote.",
		},
		"unencrypted":    schema.BoolAttribute{Optional: true, Description: "Allows a new remote that is neither a path nor of type crypt."},
		"copy_bandwidth": schema.Int64Attribute{Optional: true, Validators: between(1, most), Description: "MiB/s for each upload."},
		"test_remote": schema.StringAttribute{
			Optional: true, Validators: checked(checkEvent), Description: "When it boots those in the remote; never by default.",
		},
		"operator_backups": schema.Int64Attribute{
			Optional: true, Validators: between(0, 100), Description: "The backups that operators may take between two scheduled ones.",
		},
		"keep_deleted": schema.StringAttribute{
			Optional: true, Validators: checked(checkAge),
			Description: "The time for which it keeps its backups of a deleted guest, such as `90d`. By default, they stay.",
		},
		"chain_days": schema.Int64Attribute{
			Optional: true, Validators: between(1, 3650), Description: "The age at which a remote chain ends.",
		},
	}
	for _, rule := range []string{"last", "daily", "weekly", "monthly", "yearly"} {
		attributes["keep_"+rule] = numberAttribute(0, api.KeepUnlimited, most, "As --keep-"+rule+"; -1 is unlimited.")
	}
	return schema.Schema{Description: "A backup policy. Only root can change one.", Attributes: attributes}
}

// checkEvent refuses what the daemon would store in another form.
func checkEvent(event string) error {
	if plain, _ := calendar.Split(event); plain != event || event == "" {
		return fmt.Errorf("specify the schedule as %q, and any zone as time_zone", cmp.Or(plain, api.Never))
	}
	return nil
}

func checkAge(text string) error {
	_, err := parse.Age(text)
	return err
}

// keepDeleted returns that setting in seconds, or 0 if it has none.
func (m policy) keepDeleted() int64 {
	age, _ := parse.Age(m.KeepDeleted.ValueString()) //nolint:errcheck // checkAge has refused anything but a null or unknown value
	return int64(age / time.Second)
}

func (m policy) args() api.BackupPolicySetArgs {
	a := api.BackupPolicySetArgs{
		Name: m.Name.ValueString(), Dir: m.Dir.ValueString(), Guests: elements[string](m.Guests), Tags: elements[string](m.Tags),
		AllTags:  m.AllTags.ValueBool(),
		Except:   new(append([]string{}, elements[string](m.Except)...)),
		Schedule: m.Schedule.ValueString(), Verify: m.Verify.ValueString(), Test: m.Test.ValueString(), TimeZone: m.TimeZone.ValueString(),
		Last: new(intOf(m.KeepLast)), Daily: new(intOf(m.KeepDaily)), Weekly: new(intOf(m.KeepWeekly)),
		Monthly: new(intOf(m.KeepMonthly)), Yearly: new(intOf(m.KeepYearly)), Parallel: new(intOf(m.Parallel)),
		Bandwidth: new(m.Bandwidth.ValueInt64()), CopyTo: new(m.CopyTo.ValueString()), Compress: m.Compress.ValueBoolPointer(),
	}
	a.TestRemote = m.TestRemote.ValueString()
	if known(m.OperatorBackups) {
		a.OperatorBackups = new(intOf(m.OperatorBackups))
	}
	if m.Guests.IsNull() && m.Tags.IsNull() {
		a.Guests = []string{"*"}
	}
	if !m.KeepDeleted.IsNull() { // release 0.6.0 refuses the argument
		a.KeepDeleted = new(m.keepDeleted())
	}
	if !m.CopyTo.IsNull() {
		a.Unencrypted = m.Unencrypted.ValueBool()
		a.CopyBandwidth, a.ChainDays = new(m.CopyBandwidth.ValueInt64()), new(cmp.Or(intOf(m.ChainDays), api.DefaultChainDays))
	}
	return a
}

// argsAfter also resets the settings that are no longer configured. They are sent only then, because release 0.6.0 refuses them.
func (m policy) argsAfter(prior policy) api.BackupPolicySetArgs {
	a := m.args()
	if m.TestRemote.IsNull() && !prior.TestRemote.IsNull() {
		a.TestRemote = api.Never
	}
	if m.OperatorBackups.IsNull() && !prior.OperatorBackups.IsNull() {
		a.OperatorBackups = new(0)
	}
	if !prior.KeepDeleted.IsNull() {
		a.KeepDeleted = new(m.keepDeleted())
	}
	return a
}

func (policies) replacements(_ context.Context, _ *cluster, ch change[policy]) ([]string, error) {
	if ch.next.Name.Equal(ch.prior.Name) {
		return nil, nil
	}
	return []string{"name"}, nil
}

func (m policy) object() string { return "policy " + m.Name.ValueString() }

func (k policies) planCreate(ctx context.Context, c *cluster, ch change[policy]) error {
	m := ch.next
	m.ID = m.Name
	if err := k.check(ctx, c, ch); err != nil {
		return err
	}
	if ch.prior != nil && m.Name.Equal(ch.prior.Name) {
		return nil
	}
	_, err := k.find(ctx, c, m.ID)
	if err != nil {
		return unlessGone(err)
	}
	return c.planTaken(ctx, m.object(), ch.prior != nil)
}

func (k policies) planUpdate(ctx context.Context, c *cluster, ch change[policy]) error {
	m := ch.next
	m.ID = m.Name
	m.TimeZone = kept(ch.config.TimeZone, ch.prior.TimeZone, m.TimeZone)
	if m.Dir.Equal(ch.prior.Dir) {
		m.ResolvedDir = ch.prior.ResolvedDir
	}
	return k.check(ctx, c, ch)
}

func (policies) check(ctx context.Context, c *cluster, ch change[policy]) error {
	m := ch.next
	switch a := m.args(); {
	case m.CopyTo.IsNull() && (known(m.CopyBandwidth) || known(m.ChainDays)):
		return errors.New("copy_bandwidth and chain_days require copy_to")
	case !ch.complete || ch.prior != nil && reflect.DeepEqual(a, ch.prior.args()):
		return nil
	case len(a.Guests)+len(a.Tags) == 0:
		return errors.New("it selects no guest; to select all, omit guests and tags")
	default:
		return c.probe(ctx, api.KindBackupPolicySet, a)
	}
}

func (policies) planDelete(context.Context, *cluster, policy) error { return nil }

func (policies) remember(*history, policy, policy) {}

// create takes over only a policy with the same settings whose creation this workspace has begun.
func (k policies) create(ctx context.Context, c *cluster, m *policy) error {
	if err := c.claimCreation(m.object()); err != nil {
		return err
	}
	_, interrupted := c.notes.read(ctx, m.object())
	present := *m
	err := k.read(ctx, c, &present)
	if unlessGone(err) != nil {
		return err
	}
	own := interrupted && m.matches(present)
	if err == nil && !own {
		return errTaken(m.object())
	}
	c.notes.write(ctx, m.object(), note{Version: noteVersion})
	err = k.update(ctx, c, m, *m)
	if api.KindOf(err) != api.KindUnknown {
		c.notes.reported.Store(m.object(), true)
	}
	return err
}

// matches reports whether an existing policy has the planned settings.
func (m policy) matches(present policy) bool {
	if m.TimeZone.IsUnknown() {
		present.TimeZone = m.TimeZone
	}
	if filepath.Clean(m.Dir.ValueString()) == present.Dir.ValueString() {
		present.Dir = m.Dir
	}
	return reflect.DeepEqual(present.args(), m.args())
}

func (k policies) update(ctx context.Context, c *cluster, reached *policy, next policy) error {
	if err := c.run(ctx, api.KindBackupPolicySet, next.Name.ValueString(), next.argsAfter(*reached)); err != nil {
		return err
	}
	p, err := k.find(ctx, c, next.ID)
	if err != nil {
		return err
	}
	if *reached = next; next.TimeZone.IsUnknown() {
		reached.TimeZone = types.StringValue(p.TimeZone)
	}
	if next.ResolvedDir.IsUnknown() {
		reached.ResolvedDir = types.StringValue(p.Dir)
	}
	return nil
}

func (policies) find(ctx context.Context, c *cluster, id types.String) (api.BackupPolicy, error) {
	all, err := list(ctx, c, &c.survey.policies, host.BackupPolicies)
	if i := slices.IndexFunc(all, func(p api.BackupPolicy) bool { return p.Name == id.ValueString() }); i >= 0 {
		return all[i], nil
	}
	return api.BackupPolicy{}, cmp.Or(err, errGone)
}

func (k policies) read(ctx context.Context, c *cluster, m *policy) error {
	p, err := k.find(ctx, c, m.ID)
	if err != nil {
		return err
	}
	c.notes.forget("policy " + p.Name)
	if p.Dir != m.ResolvedDir.ValueString() {
		m.Dir, m.ResolvedDir = types.StringValue(p.Dir), types.StringValue(p.Dir)
	}
	if !m.Guests.IsNull() || len(p.Tags) > 0 || !slices.Equal(p.Guests, []string{"*"}) {
		m.Guests = setOf(m.Guests, types.StringType, api.SortedSet(p.Guests))
	}
	if !m.ChainDays.IsNull() || p.ChainDays != api.DefaultChainDays {
		m.ChainDays = number(m.ChainDays, p.ChainDays)
	}
	if len(p.Tags) > 1 && (p.AllTags || !m.AllTags.IsNull()) { // it makes no difference for one tag
		m.AllTags = types.BoolValue(p.AllTags)
	}
	if !m.TestRemote.IsNull() || p.TestRemote != "" {
		m.TestRemote = types.StringValue(cmp.Or(p.TestRemote, api.Never))
	}
	if !m.OperatorBackups.IsNull() || p.OperatorBackups != 0 {
		m.OperatorBackups = types.Int64Value(int64(p.OperatorBackups))
	}
	if !m.Compress.IsNull() {
		m.Compress = types.BoolValue(p.Compress)
	}
	if m.keepDeleted() != p.KeepDeleted { // otherwise the configuration's spelling stays
		m.KeepDeleted = text(m.KeepDeleted, api.FormatKeepDeleted(p))
	}
	count := func(n int) types.Int64 { return types.Int64Value(int64(n)) }
	m.Name, m.TimeZone = types.StringValue(p.Name), types.StringValue(p.TimeZone)
	m.Tags, m.Except = setOf(m.Tags, types.StringType, p.Tags), setOf(m.Except, types.StringType, api.SortedSet(p.Except))
	m.Schedule, m.Verify, m.Test = types.StringValue(p.Schedule), types.StringValue(p.Verify), types.StringValue(cmp.Or(p.Test, api.Never))
	m.KeepLast, m.KeepDaily, m.KeepWeekly = count(p.Last), count(p.Daily), count(p.Weekly)
	m.KeepMonthly, m.KeepYearly, m.Parallel, m.Bandwidth = count(p.Monthly), count(p.Yearly), count(p.Parallel), types.Int64Value(p.Bandwidth)
	m.CopyTo, m.CopyBandwidth = text(m.CopyTo, p.CopyTo), number(m.CopyBandwidth, int(p.CopyBandwidth))
	return nil
}

func (k policies) delete(ctx context.Context, c *cluster, m policy) error {
	p, err := k.find(ctx, c, m.ID)
	if err != nil {
		return err
	}
	return c.run(ctx, api.KindBackupPolicyDelete, p.Name, api.BackupPolicyDeleteArgs{Name: p.Name})
}
