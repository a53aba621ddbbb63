package restore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/scratchlv"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// tester implements backup.test. It runs a transient guest on scratch overlays, which are based on the backup. From a remote,
// it downloads the disks to the scratch volumes instead, so that the test reads and verifies all that a restore would.
type tester struct{ deps.Deps }

type testRun = kind.Run[testPlan]

func (k tester) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.BackupTestArgs, testPlan]{
		Place:   k.place,
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Always(kind.Job(k.Jobs, k.start, k.finish)),
		Judge: func(_ context.Context, r *testRun) error {
			return kind.Failed("%s became unavailable before it reported the result of the test; repeat the command", r.Executor)
		},
	})
}

// testPlan is the stored plan. Its embedded part describes the transient guest.
type testPlan struct {
	plan
	Original guestdisk.User `json:"original"`
	Timeout  time.Duration  `json:"timeout"`
	// Agent is set if the guest is known to have one, so that the test fails without it.
	Agent bool `json:"agent,omitempty"`
	// Memory is what the guest needs of the host's normal memory, in bytes.
	Memory int64 `json:"memory,omitempty"`
	// State lists the paths of the transient guest's NVRAM and TPM state.
	State []string `json:"state,omitempty"`
}

// place selects, if this host lacks the memory, the one with the most that has the backup's files and secrets. The plan reports
// all errors.
func (k tester) place(ctx context.Context, a api.BackupTestArgs) (string, error) {
	selected, err := k.selectBackup(ctx, a)
	if err != nil {
		return "", ctx.Err()
	}
	if selected.Origin != nil {
		defer backupstore.RemoveOutline(ctx, selected.Repo.Path)
	}
	definition, _, err := selected.Repo.Guest(ctx, selected.Backup.Manifest)
	if err != nil || !command.ByRoot(ctx) {
		return "", ctx.Err()
	}
	need, _, _ := placement.RequiredMemory(definition) //nolint:errcheck // Plan reports the error
	here, _ := k.Placement().Memory()                  //nolint:errcheck // Plan reports the error
	if here.Free >= need && !k.Placement().Mark.Drained() {
		return "", ctx.Err()
	}

	var best Readiness
	for _, h := range needsOf(selected).Survey(ctx, k.Deps) {
		if h.Problem == "" && len(h.Missing) == 0 && h.Memory.Free >= max(need, best.Memory.Free) {
			best = h
		}
	}
	return best.Host, nil
}

// needsOf returns what a host needs to test a backup.
func needsOf(selected backups.Opened) Needs {
	needs := Needs{Secrets: SecretsOf(selected.Backup.Manifest)}
	if selected.Origin == nil {
		needs.Files = []string{filepath.Join(selected.Repo.Path, backupdir.ManifestName(selected.Backup.ID))}
		return needs
	}
	needs.Remote = selected.Origin.Remote.Path
	needs.Chains = []string{selected.Origin.Chain}
	return needs
}

func (k tester) plan(ctx context.Context, a api.BackupTestArgs) (command.Plan, error) {
	if a.Timeout < 0 || a.Timeout > 24*60*60 {
		return command.Plan{}, refuse.BadRequest("invalid boot timeout of %d seconds; specify at most 24 hours", a.Timeout)
	}
	if a.Bandwidth != 0 && a.Remote == "" {
		return command.Plan{}, refuse.BadRequest("--bandwidth limits the download from a remote; specify that with --remote")
	}
	if err := refuse.InvalidBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	selected, err := k.selectBackup(ctx, a)
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	planned, err := k.planSelected(ctx, a, selected)
	if err != nil && selected.Origin != nil {
		backupstore.RemoveOutline(ctx, selected.Repo.Path)
	}
	return planned, err
}

func (k tester) planSelected(ctx context.Context, a api.BackupTestArgs, selected backups.Opened) (command.Plan, error) {
	b := selected.Backup

	// The same identity each time keeps libvirt's logs and profiles from piling up. The test of a remote can overlap with that of
	// a directory.
	identity := k.Host + " " + b.UUID
	if selected.Origin != nil {
		identity += " " + selected.Origin.Remote.Path
	}
	id := uuid.NewSHA1(uuid.Nil, []byte(identity)).String()
	p := testPlan{
		plan:     plan{Dir: selected.Repo.Path, Backup: b.ID, Name: api.TestGuestPrefix + id[:8], UUID: id, New: true, Test: true},
		Original: guestdisk.User{Guest: cmp.Or(selected.Guest, b.Guest), UUID: b.UUID},
		Agent:    k.hasAgent(ctx, selected.Repo, b.Manifest),
	}
	p.Origin = selected.Origin
	p.Start = selected.Origin == nil
	untestable := func(err error) error {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot test backup %s on %s: %v", b.ID, k.Host, err), err)
	}
	if err := k.planOverlays(ctx, &p, b); err != nil {
		return command.Plan{}, untestable(err)
	}
	if err := k.planGuest(ctx, &p, b); err != nil {
		return command.Plan{}, untestable(err)
	}

	p.Timeout = cmp.Or(time.Duration(a.Timeout)*time.Second, p.Timeout)
	source := "in " + p.Dir
	if p.Origin != nil {
		source = fmt.Sprintf("is downloaded from %s to scratch volumes, and", p.Origin.Remote.Path)
	}
	return command.Plan{
		Targets: []command.Target{command.GuestTarget(id, "the test of "+p.Original.Guest)}, Record: p, Backend: true,
		Notes: []string{fmt.Sprintf("backup %s %s runs without a network for at most %s", b.ID, source, p.Timeout)},
	}, nil
}

func (k tester) selectBackup(ctx context.Context, a api.BackupTestArgs) (backups.Opened, error) {
	request := backups.Request{Guest: a.Guest, Dir: a.Dir, Backup: a.Backup, FromRemote: a.FromRemote, Bandwidth: a.Bandwidth}
	return backups.Open(ctx, k.Deps, request)
}

// hasAgent reports whether the agent has connected in an earlier test, or during this or an earlier backup. A guest that no
// longer boots has none in its latest backups.
func (k tester) hasAgent(ctx context.Context, r backupdir.Repo, m backupdir.Manifest) bool {
	stored, err := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "determine whether the guest has had an agent", err)
	ids, err := r.IDs(ctx)
	tolerate.Warn(ctx, "list the backups", err)
	if m.Agent || stored.Guests[m.UUID].HasBooted() {
		return true
	}
	return slices.ContainsFunc(ids, func(id string) bool {
		other, _ := r.Load(ctx, id) //nolint:errcheck // an unreadable backup is no evidence
		isEarlier := id <= m.ID && other.UUID == m.UUID
		return isEarlier && (other.Agent || other.Frozen)
	})
}

func (k tester) planOverlays(ctx context.Context, p *testPlan, b backupdir.Backup) error {
	if len(b.Chains) == 0 {
		return refuse.BadRequest("it contains no disk")
	}
	for _, c := range b.Chains {
		if c.Target == gueststate.NVRAM {
			return refuse.Unsupported("its NVRAM is on a volume, which cannot have an overlay; restore it with --name and --network none instead")
		}
		var base string
		if p.Origin == nil {
			base = baseOf(c)
		}
		image, err := k.scratchImage(ctx, *p, c, base)
		if err != nil {
			return err
		}
		vg, _, err := k.Scratch().ScratchSpace(ctx, managedlv.VGOf(c.Source), image)
		if err != nil {
			return err
		}
		if c.Encrypted() {
			if _, err := k.Virt.SecretUUID(ctx, c.Encryption); err != nil {
				return err
			}
		}
		p.Disks = append(p.Disks, disk{
			ClonedDisk: api.ClonedDisk{Target: c.Target, To: scratchlv.Name(vg, "", c.Target), Format: storage.Qcow2},
			Base:       base,
		})
	}
	return nil
}

// planGuest sets the timeout, and refuses a test that would take the memory of other guests.
func (k tester) planGuest(ctx context.Context, p *testPlan, b backupdir.Backup) error {
	source, _, err := restorer(k).repo(p.plan).Guest(ctx, b.Manifest)
	if err != nil {
		return refuse.TimeoutAsRefusal(err)
	}
	if err := restorer(k).planPort(ctx, &p.plan, source); err != nil {
		return err
	}
	g, err := restorer(k).readGuest(ctx, p.plan)
	if err != nil {
		return err
	}
	for _, l := range gueststate.Locations(g.dom, k.Resolver) {
		p.State = append(p.State, l.Path)
	}
	switch {
	case !bytes.Contains(g.xml, []byte(domainedit.AgentChannel)):
		p.Agent = false
		p.Timeout = 30 * time.Second
	case p.Agent:
		p.Timeout = 10 * time.Minute
	default:
		p.Timeout = 2 * time.Minute
	}
	fit := k.Placement().Evaluate(ctx, placement.Guest{Name: p.Name, Definition: g.xml})[0]
	if !fit.Huge {
		p.Memory = fit.Memory
	}
	if fit.Memory > fit.Free && !guestcheck.RunsBackupTest(k.Guests) { // the job waits for that memory
		return refuse.InUse("it needs %s of memory, but %s is available; free memory on a host that has the backup directory",
			api.FormatSize(fit.Memory), api.FormatSize(max(fit.Free, 0)))
	}
	return nil
}
