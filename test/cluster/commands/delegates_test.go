package commands

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cli"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// teams is a shell with the guests own (tag red) and other (tag blue), which run on kvm-b.
type teams struct {
	shell
	users    map[string]user // by their role on the tag red; "" has no grant
	operator user
}

// user is connected to the read-only socket of kvm-a.
type user struct {
	teams shell
	uid   uint32
	group string
	dial  func(context.Context) (net.Conn, error)
}

func withTeams(t *testing.T, test func(teams)) {
	synctest.Test(t, func(t *testing.T) {
		s := teams{shell: shell{t, rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})}}
		s.ok("volume create vg_san/base --size 4M --thin")
		s.ok("volume template vg_san/base")
		for guest, tag := range map[string]string{"own": "red", "other": "blue"} {
			s.ok("guest create " + guest + " --image vg_san/base --vg vg_san --memory 48M --network none --tag " + tag)
			s.ok("guest start " + guest + " --on kvm-b")
		}
		s.ok("access grant daemon --tag red --role operator --max-snapshots 2") // every system has these groups
		s.ok("access grant bin --tag red --role console")
		s.operator = s.connect("daemon", 50001)
		s.users = map[string]user{api.RoleOperator: s.operator, api.RoleConsole: s.connect("bin", 50002), "": s.connect("sys", 50003)}
		test(s)
	})
}

func (s teams) connect(group string, uid uint32) user {
	gid, err := account.GroupID(ctx, group)
	require.NoError(s, err)
	o := s.sim.Cluster.Hosts["kvm-a"].Node().ServerOptions()
	o.Checker = fixedChecker{}
	o.Metrics = func(context.Context, io.Writer) error { return nil }
	return user{s.shell, uid, group, s.sim.ServeUser(o, uid, gid)}
}

func (s teams) uuid(guest string) string {
	found, err := s.sim.Cluster.Hosts["kvm-a"].Node().Deps().Lookup().Resolve(ctx, guest)
	require.NoError(s, err)
	return found.UUID
}

func (s teams) definition(guest string) string {
	text, err := os.ReadFile(s.sim.Cluster.Hosts["kvm-a"].Node().Deps().Local().Path(guest))
	require.NoError(s, err)
	return string(text)
}

func (u user) call(method, path string, body any) (status int, answer string) {
	content, err := json.Marshal(body)
	require.NoError(u.teams, err)
	if method == http.MethodGet {
		content = nil
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, bytes.NewReader(content))
	require.NoError(u.teams, err)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return u.dial(ctx) }
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(u.teams, err, path)
	defer func() { _ = resp.Body.Close() }()
	content, err = io.ReadAll(resp.Body)
	require.NoError(u.teams, err)
	return resp.StatusCode, string(content)
}

// submit returns the ID of a command that has been accepted.
func (u user) submit(kind string, args any) string {
	status, answer := u.call(http.MethodPost, api.RouteCommands, command.NewRequest(kind, "", args))
	require.Equal(u.teams, http.StatusAccepted, status, answer)
	var c api.Command
	require.NoError(u.teams, json.Unmarshal([]byte(answer), &c))
	return fmt.Sprint(c.ID)
}

func (u user) run(line string, succeeds bool) string {
	u.teams.Helper()
	defer u.teams.sim.Observe()
	var out strings.Builder
	exitCode := cli.Run(ctx, strings.Fields(line), &out, u.dial)
	require.Equal(u.teams, succeeds, exitCode == 0, "%s: %s", line, &out)
	return strings.Join(strings.Fields(out.String()), " ")
}

func (u user) ok(line string) string {
	u.teams.Helper()
	return u.run(line, true)
}

func (u user) refused(line string) string {
	u.teams.Helper()
	return u.run(line, false)
}

func TestOperatorRunsItsGuest(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		u := s.operator
		for _, line := range []string{
			"guest pause own", "guest resume own", "guest reboot own --force", "snapshot create own one", "guest stop own --force",
			"snapshot revert own one", "guest start own", "snapshot revert own one --keep-as two --force --start", "snapshot delete own two",
		} {
			u.ok(line)
		}
		assert.Regexp(t, `50001 .*kvm-a +guest.reboot +own +succeeded`, s.ok("audit --guest own"))
		assert.Equal(t, "GROUP TAG ROLE SNAPSHOTS GUESTS daemon red operator 2 own", u.ok("access list"))

		for _, selection := range []string{"--all", "o*", "--tag red"} {
			assert.NotContains(t, u.ok("guest resume "+selection), "other", selection)
		}
		assert.Contains(t, u.refused("guest resume --tag blue"), "none of your guests has the tags blue")
		assert.Regexp(t, "own ok .* other failed permission denied", u.refused("guest resume own other"))
		assert.Contains(t, s.users[api.RoleConsole].refused("guest resume --all"), "your grants allow guest.resume for no guest")

		assert.Contains(t, s.refused("access revoke daemon --tag blue"), "no grant for the tag blue")
		s.ok("access revoke daemon")
		assert.Contains(t, u.refused("guest stop own --force"), "permission denied")
		assert.Equal(t, "no grants", u.ok("access list"))
	})
}

func TestInvalidGrantsAreRefused(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		for line, want := range map[string]string{
			"no-such-group --tag web --role console":            "has no Unix group",
			"bin --tag web --role owner":                        "unknown role",
			"bin --tag web --tag db --role console":             "exactly one tag",
			"bin --tag a/b --role console":                      "invalid tag",
			"bin --role console":                                "--tag is required",
			"bin --tag web --role console --max-snapshots 1":    "creates no snapshots",
			"bin --tag web --role operator --max-snapshots 101": "invalid number of snapshots",
		} {
			assert.Contains(t, s.refused("access grant "+line), want)
		}
		assert.Contains(t, s.refused("access revoke bin --tag="), "exactly one tag", "as from an unset shell variable")
		assert.Contains(t, s.ok("access grant bin --tag wbe --role operator --max-snapshots 7"), "no guest has the tag wbe yet")
		assert.Contains(t, s.ok("access grant bin --tag wbe --role operator"), "limit of 7")
	})
}

// interpose runs a function once, in the executor's check with a number: 1 precedes the plan, and 2 the start.
func (s teams) interpose(number int, isAfter bool, change func()) {
	m := s.sim.Cluster.Hosts["kvm-b"].Node().Commands()
	permit := m.Permit
	calls := 0
	m.Permit = func(ctx context.Context, delegate api.Delegate, kind string, args json.RawMessage) error {
		calls++
		if calls == number && !isAfter {
			change()
		}
		err := permit(ctx, delegate, kind, args)
		if calls == number && isAfter {
			change()
		}
		return err
	}
}

func TestRightsAreCheckedAgainByTheExecutor(t *testing.T) {
	suite.Ordinary(t)
	changes := map[string][]string{
		"none of your grants covers":  {"guest set own --remove-tag red"},
		"your role on guest own is":   {"access grant daemon --tag red --role console"},
		"does not identify the guest": {"guest rename own former", "guest rename other own", "guest set own --tag red"},
	}
	for refusal, lines := range changes {
		for check, kind := range map[int]string{1: api.KindSnapshotCreate, 2: api.KindGuestStop} {
			t.Run(fmt.Sprint(refusal, " ", check), func(t *testing.T) {
				withTeams(t, func(s teams) {
					s.ok("guest stop own other --force")
					s.interpose(check, false, func() {
						for _, line := range lines {
							output, exitCode := s.sim.Type("kvm-a", strings.Fields(line)...)
							assert.Zero(t, exitCode, output)
						}
					})
					req := command.NewRequest(kind, "kvm-b", map[string]string{"guest": "own"})
					_, answer := s.operator.call(http.MethodPost, api.RouteCommands, req)
					time.Sleep(time.Minute)
					_, history := s.operator.call(http.MethodGet, fmt.Sprint(api.RouteCommands, "/", idIn(answer)), nil)
					assert.Contains(t, answer+history, refusal)
					assert.NotContains(t, s.ok("snapshot list"), "own")
				})
			})
		}
	}
}

func idIn(answer string) int64 {
	var c api.Command
	_ = json.Unmarshal([]byte(answer), &c) // a refusal has no ID
	return c.ID
}

func TestSnapshotChecksTheTagUnderItsLock(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.interpose(2, true, func() {
			assert.NoError(t, s.sim.Run("kvm-b", strings.Replace(s.definition("own"), ">red<", ">blue<", 1), "virsh", "define", "/dev/stdin"))
		})
		assert.Contains(t, s.operator.refused("snapshot create own one"), "none of your grants covers guest own")
		assert.NotContains(t, s.ok("snapshot list own"), "one")
	})
}

func TestRebootOutlastsItsGrant(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		const startOfItsStop = 4
		s.interpose(startOfItsStop, true, func() {
			output, exitCode := s.sim.Type("kvm-a", "access", "revoke", "daemon")
			assert.Zero(t, exitCode, output)
		})
		assert.Contains(t, s.operator.ok("guest reboot own --force"), "was rebooted")
		s.operator.refused("guest reboot own --force")
	})
}

func TestSnapshotsOfDelegatesAreLimited(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		u := s.operator
		s.ok("snapshot create own golden")
		u.ok("snapshot create own one")
		u.ok("snapshot create own two")
		assert.Contains(t, u.refused("snapshot create own three"), "delete one of these first: one, two")
		assert.Contains(t, u.refused("snapshot revert own one --keep-as three --force"), "limit of 2")
		assert.Regexp(t, `own +running`, s.ok("list"), "the refusal precedes the stop")
		assert.Contains(t, u.refused("snapshot delete own golden"), "is an administrator's")

		u.ok("snapshot delete own one")
		s.ok("snapshot create own one")
		u.refused("snapshot delete own one")
		u.ok("snapshot create own three")
		u.ok("snapshot revert own golden --force")
		for _, name := range []string{"three", "one", "two", "golden"} {
			s.ok("snapshot delete own " + name)
		}
		stored, err := s.sim.Cluster.Hosts["kvm-a"].Node().Deps().Records().Read(ctx, s.uuid("own"), "")
		require.NoError(t, err)
		assert.NotContains(t, stored.Sections, model.SectionDelegated.Name)
	})
}

func TestRevertOfADelegateKeepsTheDefinition(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("guest stop own --force")
		for _, volume := range []string{"taken", "given"} {
			s.ok("volume create vg_san/" + volume + " --size 4M")
		}
		s.ok("guest attach own vg_san/taken --target vdb")
		s.ok("guest set own --memory 96M --cpus 2 --tag privileged --add-network default")
		s.operator.ok("snapshot create own rich")

		s.ok("guest detach own vdb")
		s.ok("guest attach own vg_san/given --target vdb")
		s.ok("guest set own --memory 48M --cpus 1 --remove-tag privileged --remove-network default --cpu-weight 50 --protect")
		s.ok("snapshot create own later")
		s.ok("guest start own --on kvm-b")
		s.sim.Write("kvm-b", "own", "vda", 0, 1)
		s.sim.Write("kvm-b", "own", "vdb", 0, 2)
		s.ok("guest stop own --force")
		_, settings := s.operator.call(http.MethodGet, api.RouteGuestSettings+"?guest=own", nil)
		tops := func() (all []string) {
			guest, err := s.sim.Cluster.Hosts["kvm-a"].Node().Deps().Lookup().Resolve(ctx, "own")
			require.NoError(t, err)
			for _, disk := range guest.Disks {
				if disk.Writable {
					all = append(all, disk.Top())
				}
			}
			return all
		}
		before := tops()

		assert.Contains(t, s.operator.ok("snapshot revert own rich"), "and the data of vdb")
		_, reverted := s.operator.call(http.MethodGet, api.RouteGuestSettings+"?guest=own", nil)
		assert.JSONEq(t, settings, reverted)
		after := tops()
		require.Len(t, after, 2)
		assert.NotEqual(t, before[0], after[0])
		assert.Equal(t, before[1], after[1], "the added disk keeps its changes")
		assert.NotContains(t, s.definition("own"), "taken")
		s.operator.ok("guest start own")
		assert.Contains(t, s.operator.refused("snapshot delete own rich"), "detached or replaced")
		s.operator.ok("snapshot create own one")
		s.operator.ok("snapshot create own two") // the one that it cannot delete does not count

		s.ok("guest stop own --force")
		withTPM := strings.Replace(s.definition("own"), "</devices>", "<tpm><backend type='emulator' version='2.0'/></tpm></devices>", 1)
		require.NoError(t, s.sim.Run("kvm-a", withTPM, "virsh", "define", "/dev/stdin"))
		s.sim.Observe()
		assert.Contains(t, s.operator.refused("snapshot revert own later"), "its firmware or TPM has changed")
	})
}

func TestDelegateSeesItsOwnHistory(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("guest set own --description marker-text")
		s.ok("guest stop own other --force")
		s.refused("guest attach own vg_san/marker-volume")
		s.ok("guest rename own former")
		s.ok("guest rename other own") // the name passes to the other team
		s.ok("snapshot create own marker-snapshot")
		s.ok("snapshot create former visible")

		reader := s.users[api.RoleConsole]
		for _, path := range []string{api.RouteAudit, api.RouteAudit + "?guest=own", api.RouteLog, api.RouteCommands, api.RouteEvents} {
			status, history := reader.call(http.MethodGet, path, nil)
			require.Equal(t, http.StatusOK, status, history)
			assert.Contains(t, history, "guest.set", path)
			assert.Contains(t, history, "guest.stop", path)
			for _, hidden := range []string{"marker", "other", "access.grant", "volume.template", s.uuid("own")} {
				assert.NotContains(t, history, hidden, path)
			}
		}
		assert.Contains(t, reader.ok("audit --guest former"), "visible")
		assert.Contains(t, reader.ok("command list --all"), "visible")
		status, _ := reader.call(http.MethodGet, api.RouteCommands+"/1?host=kvm-b", nil)
		assert.Equal(t, http.StatusForbidden, status)

		s.ok("guest set former --remove-tag red")
		assert.Equal(t, "no entries", reader.ok("audit"))
	})
}

func TestUnreadableGrantIsNoGrant(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		records := s.sim.Cluster.Hosts["kvm-a"].Node().Deps().Records()
		require.NoError(t, records.WithCluster(ctx, activation.Owner{Key: "test-1"}, nil, time.Minute, func(writer *record.Writer) error {
			section := writer.Sections[model.SectionAccess.Name]
			writer.Sections[model.SectionAccess.Name] = bytes.Replace(section, []byte(`"version":1`), []byte(`"version":2`), 1)
			return writer.Save(ctx)
		}))
		assert.Contains(t, s.operator.refused("guest stop own --force"), "permission denied: cannot read the grants")
		assert.Contains(t, s.refused("access list"), "cannot read the grants")
	})
}

func TestMarkOfThePreviousReleaseOnADelegatesRequestIsAccepted(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		m := s.sim.Cluster.Hosts["kvm-a"].Node().Commands()
		peers := m.Peers
		var marked atomic.Int32
		mark := func(args json.RawMessage) json.RawMessage {
			marked.Add(1)
			return append(json.RawMessage(`{"delegated":true,`), args[1:]...)
		}
		m.Peers = api.CallerFunc(func(ctx context.Context, host, path string, in, out any) error {
			switch q := in.(type) {
			case api.PeerCommand:
				q.Args = mark(q.Args)
				in = q
			case api.PeerPlan:
				q.Args = mark(q.Args)
				in = q
			}
			return peers.Call(ctx, host, path, in, out)
		})
		s.operator.ok("guest stop own --force --plan")
		s.operator.ok("guest stop own --force")
		assert.Greater(t, marked.Load(), int32(1))
	})
}

// openStream is a console that notes its end.
type openStream struct {
	io.ReadWriter
	closed chan struct{}
	once   sync.Once
}

func (o *openStream) Close() error {
	o.once.Do(func() { close(o.closed) })
	return nil
}

func (o *openStream) isClosed() bool {
	select {
	case <-o.closed:
		return true
	default:
		return false
	}
}

func TestConsoleEndsWithItsGrant(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		d := s.sim.Cluster.Hosts["kvm-b"].Node().Deps()
		open := func(group, guest string) (*openStream, error) {
			stream := &openStream{closed: make(chan struct{})}
			delegate := api.Delegate{Groups: []string{group}, Guest: s.uuid(guest)}
			check := func(ctx context.Context) error { return deps.GuardOf(d).CheckConsole(ctx, delegate) }
			_, err := d.Consoles.Open(ctx, check, func() (io.ReadWriteCloser, error) { return stream, nil })
			return stream, err
		}
		_, err := open("bin", "other")
		require.Equal(t, api.KindForbidden, api.KindOf(err))
		revoked, err := open("bin", "own")
		require.NoError(t, err)
		untagged, err := open("daemon", "own")
		require.NoError(t, err)

		require.Empty(t, s.sim.Submit("kvm-a", api.KindAccessRevoke, api.AccessRevokeArgs{Group: "bin"}).Error)
		assert.True(t, revoked.isClosed())
		time.Sleep(3 * access.RecheckInterval)
		assert.False(t, untagged.isClosed())
		s.ok("guest set own --remove-tag red")
		time.Sleep(access.RecheckInterval + time.Second)
		assert.True(t, untagged.isClosed())
	})
}
