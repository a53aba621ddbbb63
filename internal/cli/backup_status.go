package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// stateLeftOut takes the place of api.BackupNoPolicy for a guest that a policy excepts.
const stateLeftOut = "left out"

const backupStatusHeadings = "GUEST|POLICY?|STATE|AGE|VERIFIED|BOOTED|OFF-SITE|ENCRYPTED"

func (p *program) backupStatusCommand() *cli.Command {
	return spec{
		name:    "backup status",
		args:    "[GUEST]",
		summary: "Show how recent, tested and safe the backups of each guest are",
		text: "Shows the age of each guest's latest backup, verification, confirmed boot and off-site backup, whether by a policy or by " +
			"hand. ENCRYPTED concerns the off-site copy, and tells whether its remote or its disks encrypt it. With GUEST, the " +
			"details of each policy and remote follow.\n\n" +
			"STATE is that of the guest's policies: pending (before the first run), ok, due (waiting or running), overdue, failed or " +
			"suspended. Without a policy, it is 'left out' if one excepts the guest, and otherwise 'no policy'.\n\n" +
			"TERMS are any of age, verified, booted, offsite, offsite-verified and offsite-booted, each with the greatest age, and " +
			"encrypted. The exit code is 9 unless every guest is known to meet them. A guest that is left out counts only as GUEST.",
		example: "virtlvm backup status --require age=26h,verified=7d,booted=30d,offsite=26h,encrypted",
		flags:   []cli.Flag{valueFlag("require", "Fail unless all guests meet the `TERMS`, such as age=26h,encrypted", "")},
		run:     p.showBackupStatus,
	}.command()
}

func (p *program) showBackupStatus(c *cli.Context, args []string) error {
	q := api.BackupStatusQuery{Guest: optional(args), Proof: true, Require: c.String("require")}
	if c.IsSet("require") {
		if _, err := parse.Requirement(q.Require); err != nil {
			return usageError("--require: %v", err)
		}
	}
	all, err := ask(c, slow, func(conn *client.Client, ctx context.Context) ([]api.BackupStatus, error) {
		return provenStatus(ctx, conn, q)
	})
	if err != nil {
		return err
	}

	guests := groupByGuest(all)
	err = show(p, c, all, func([]api.BackupStatus) error { return p.backupStatus(guests, q.Guest != "") })
	if err != nil || q.Require == "" {
		return err
	}
	return p.judgeRequirement(c, guests, q.Guest != "")
}

// provenStatus returns entries that all have a proof. With release 0.6.0, which refuses the query, that proves nothing.
func provenStatus(ctx context.Context, conn *client.Client, q api.BackupStatusQuery) ([]api.BackupStatus, error) {
	all, err := conn.QueryBackupStatus(ctx, q)
	if api.KindOf(err) == api.KindBadRequest {
		all, err = conn.BackupStatus(ctx)
	}
	if err != nil {
		return nil, err
	}

	const outdated = "the host runs release 0.6.0, which proves no backups; ask an upgraded one"
	selected := []api.BackupStatus{}
	for _, s := range all {
		if s.Proof == nil {
			s.Proof = &api.BackupProof{Unknown: []string{outdated}}
			if q.Require != "" {
				s.Proof.Unmet = []string{q.Require + ": " + api.Unknown}
			}
		}
		if q.Guest == "" || s.Guest == q.Guest {
			selected = append(selected, s)
		}
	}
	if q.Guest != "" && len(selected) == 0 {
		return nil, api.Errorf(api.KindNotFound, "guest %s was not found; see `virtlvm list`", q.Guest)
	}
	return selected, nil
}

// backedUpGuest has the entries of one guest, one for each of its policies.
type backedUpGuest struct {
	name string
	api.BackupProof
	entries []api.BackupStatus
}

func groupByGuest(all []api.BackupStatus) (guests []backedUpGuest) {
	index := map[[2]string]int{}
	for _, s := range all {
		key := [2]string{s.Guest, s.UUID}
		if _, isListed := index[key]; !isListed {
			index[key] = len(guests)
			guests = append(guests, backedUpGuest{name: s.Guest, BackupProof: *s.Proof})
		}
		guests[index[key]].entries = append(guests[index[key]].entries, s)
	}
	return guests
}

// state returns the worst among the guest's policies and their uploads.
func (g backedUpGuest) state() string {
	if len(g.LeftOutBy) > 0 {
		return stateLeftOut
	}
	var states []string
	for _, s := range g.entries {
		states = append(states, s.State)
		if s.Copy != nil && s.Copy.State == api.CopyFailed {
			states = append(states, api.BackupFailed)
		}
		if s.Copy != nil && s.Copy.State == api.CopyBehind {
			states = append(states, api.BackupOverdue)
		}
	}
	for _, state := range []string{api.BackupFailed, api.BackupOverdue, api.BackupDue, api.BackupPending, api.BackupOK} {
		if slices.Contains(states, state) {
			return state
		}
	}
	return states[0]
}

// row has no empty cell among the proofs, because a narrow table drops an empty column.
func (g backedUpGuest) row() []string {
	absent := "none"
	if len(g.Unknown) > 0 {
		absent = api.Unknown
	}
	offsite := "none"
	encrypted := api.No
	if len(g.Copies) > 0 {
		offsite = ageUnlessDamaged(g.Copies[0].Latest, g.Copies[0].Damage, api.Unknown)
		encrypted = encryptionCell(g.Copies[0])
	}
	policies := collect(g.entries, func(s api.BackupStatus) string { return s.Policy })
	return []string{
		g.name, strings.Join(policies, ","), g.state(), ageUnlessDamaged(g.Latest, "", absent),
		ageUnlessDamaged(g.Verified, g.Damage, absent), bootCell(g.Booted, g.Test, absent), offsite, encrypted,
	}
}

func ageUnlessDamaged(at time.Time, damage, absent string) string {
	switch {
	case damage != "":
		return "damaged"
	case at.IsZero():
		return absent
	}
	return api.FormatAge(time.Since(at))
}

func bootCell(booted time.Time, last *api.BootTest, absent string) string {
	if booted.IsZero() && last != nil && last.Result != api.TestBooted {
		return last.Result
	}
	return ageUnlessDamaged(booted, "", absent)
}

func encryptionCell(c api.CopyProof) string {
	if c.Encryption == api.NotEncrypted {
		return api.No
	}
	return cmp.Or(c.Encryption, api.Unknown)
}

// notes returns what the row of a guest cannot tell.
func (g backedUpGuest) notes() (notes []string) {
	var told []string
	add := func(subject, text string) {
		if text != "" && !slices.Contains(told, text) {
			told = append(told, text)
			notes = append(notes, subject+": "+text)
		}
	}
	for _, s := range g.entries {
		subject := g.name
		if s.Policy != "" {
			subject += " (" + s.Policy + ")"
		}
		add(subject, s.Problem)
		add(subject, cmp.Or(s.Copy, &api.BackupCopyStatus{}).Problem)
		add(subject, after("its backups lack ", api.ListOmitted(s.Omitted)))
		add(g.name, after("its backups leave out ", strings.Join(s.Excluded, ", ")))
	}
	add(g.name, g.Damage)
	for _, c := range g.Copies {
		add(g.name+" ("+c.Remote+")", c.Damage)
	}
	return notes
}

func (p *program) backupStatus(guests []backedUpGuest, withDetails bool) error {
	if len(guests) == 0 {
		p.printf("no guests\n")
		return nil
	}
	if err := p.table(backupStatusHeadings, collect(guests, backedUpGuest.row)); err != nil {
		return err
	}
	var notes, unknown []string
	for _, g := range guests {
		if withDetails {
			p.backupDetails(g)
		}
		notes = append(notes, g.notes()...)
		unknown = append(unknown, g.Unknown...)
	}
	p.backupStatusNotes(append(notes, api.SortedSet(unknown)...))
	return nil
}

func (p *program) backupStatusNotes(notes []string) {
	for _, note := range notes {
		p.printf("\n")
		p.paragraph("", note)
	}
}

func (p *program) backupDetails(g backedUpGuest) {
	when := func(at time.Time) string { return cmp.Or(backupTime(at), "none") }
	for _, name := range g.LeftOutBy {
		p.printf("\n")
		p.field("policy", name+" leaves the guest out")
	}
	for _, s := range g.entries {
		if s.Policy == "" {
			continue
		}
		p.printf("\n")
		p.field("policy", s.Policy+", "+s.State)
		p.field("last run", when(s.LastSuccess))
		p.field("next run", when(s.NextRun))
		if s.Copy != nil {
			p.field("uploads", "to "+s.Copy.Remote+", "+s.Copy.State+after(", waiting since ", backupTime(s.Copy.Waiting)))
		}
	}
	for _, c := range g.Copies {
		p.printf("\n")
		p.field("remote", c.Remote)
		p.field("backup", when(c.Latest))
		p.field("verified", when(c.Verified))
		p.field("booted", cmp.Or(backupTime(c.Booted), bootCell(c.Booted, c.Test, "none")))
		p.field("encrypted", encryptionCell(c))
	}
}

// judgeRequirement lists what is unmet, and then fails. isNamed means that the command has named its guest.
func (p *program) judgeRequirement(c *cli.Context, guests []backedUpGuest, isNamed bool) error {
	var unmet []string
	counted := 0
	for _, g := range guests {
		if len(g.LeftOutBy) > 0 && !isNamed {
			continue
		}
		counted++
		if len(g.Unmet) > 0 {
			unmet = append(unmet, g.name+" does not meet "+strings.Join(g.Unmet, "; "))
		}
	}
	summary := fmt.Sprintf("guests that meet the requirement: %d of %d", counted-len(unmet), counted)
	if counted < len(guests) {
		summary += fmt.Sprintf("; left out: %d", len(guests)-counted)
	}
	if !c.Bool("json") {
		p.printf("\n")
		for _, text := range append(unmet, summary) {
			p.paragraph("", text)
		}
	}

	if !isNamed {
		if err := checkAllGuestsListed(c); err != nil {
			return err
		}
	}
	if len(unmet) > 0 {
		return problemsFound{}
	}
	return nil
}

// checkAllGuestsListed fails if a host may have guests that no list contains.
func checkAllGuestsListed(c *cli.Context) error {
	cluster, err := askCluster(c, (*client.Client).ClusterGuests)
	if err != nil {
		return err
	}
	absent := slices.Concat(cluster.Unreachable, cluster.Down)
	if len(absent) == 0 {
		return nil
	}
	return exitStatus{api.ExitProblems, api.Errorf(api.KindUnknown,
		"the requirement is not proven for the unregistered guests of %s, which cannot be asked; see `virtlvm host list`",
		strings.Join(absent, ", "))}
}
