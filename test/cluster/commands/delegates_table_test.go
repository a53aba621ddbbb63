package commands

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// Entries of the tables, besides the roles.
const (
	forNoDelegate = "nobody"
	forEveryUser  = "everybody"
)

// rolesOfTypes has the weakest role for each command type. A type for operators also has all its arguments, because a new one could
// reach beyond the guest.
func rolesOfTypes() (roles map[string]string, arguments map[string]string) {
	arguments = map[string]string{
		"guest.pause": "guest", "guest.resume": "guest", "guest.start": "discard_saved guest on",
		"guest.stop": "force guest timeout", "guest.reboot": "force guest timeout",
		"snapshot.create": "description expires_in guest name", "snapshot.delete": "created expired guest name",
		"snapshot.revert": "guest name", "snapshot.rollback": "force guest keep_as name start timeout",
		// These refuse a delegate every argument but the guest; see TestOperatorTakesBackups.
		"backup.create": "bandwidth compare compress dir exclude_disks full guest scheduled", "backup.list": "dir guest remote",
	}
	roles = map[string]string{}
	for kind := range arguments {
		roles[kind] = api.RoleOperator
	}
	for noun, verbs := range map[string]string{
		"access":   "grant revoke",
		"backup":   "copy delete exclude policy-delete policy-run policy-set prune remote-accept restore test undo verify",
		"cluster":  "balance restore selftest set shutdown start",
		"guest":    "add-disk attach clone create delete detach import insert migrate move register rename reset-state resolve set unregister",
		"ha":       "disable enable set",
		"host":     "drain evacuate remove restore sync",
		"snapshot": "prune repair",
		"vg":       "create evacuate extend grow reduce remove",
		"volume":   "assign compact copy create delete erase export flatten import move prune pvmove relocate resize snapshot template",
	} {
		for verb := range strings.FieldsSeq(verbs) {
			roles[noun+"."+verb] = forNoDelegate
		}
	}
	return roles, arguments
}

// rolesOfRoutes has the weakest role for each route.
func rolesOfRoutes() map[string]string {
	roles := map[string]string{}
	for role, routes := range map[string]string{
		api.RoleConsole:  "POST /v1/guests/console, GET /v1/commands/{id}, GET /v1/commands, GET /v1/events, GET /v1/audit, GET /v1/log",
		api.RoleOperator: "POST /v1/commands, POST /v1/commands/plan, POST /v1/commands/{id}/cancel",
		forEveryUser: `GET /metrics, GET /v1/access, GET /v1/access/grants, GET /v1/alarms, GET /v1/alarms/silences,
			GET /v1/backup/policies, GET /v1/backup/status, GET /v1/cluster/capacity, GET /v1/cluster/disk,
			GET /v1/cluster/guests, GET /v1/cluster/load, GET /v1/cluster/networks, GET /v1/cluster/resources, GET /v1/cluster/settings,
			GET /v1/guests, GET /v1/guests/addresses, GET /v1/guests/directory, GET /v1/guests/settings, GET /v1/ha,
			GET /v1/hosts, GET /v1/locks, GET /v1/locks/show, GET /v1/locks/stale, GET /v1/locks/where,
			GET /v1/openapi.yaml, GET /v1/peers, GET /v1/selftest, GET /v1/snapshots, GET /v1/space, GET /v1/status,
			GET /v1/backup/space, GET /v1/version, GET /v1/vgs, GET /v1/volumes, GET /v1/volumes/show, GET /v1/cluster/guests/show`,
		forNoDelegate: `GET /v1/backup/remotes, GET /v1/backups, GET /v1/check, GET /v1/check/alarms, GET /v1/cluster/commands,
			GET /v1/handoff, GET /v1/hooks, GET /v1/hosts/history, GET /v1/notify, POST /v1/alarms/silence, POST /v1/alarms/unsilence,
			POST /v1/backup/files/check, POST /v1/backup/files/close, POST /v1/backup/files/extract,
			POST /v1/backup/files/list, POST /v1/backup/files/open, POST /v1/backup/remotes/set,
			POST /v1/commands/{id}/resolve, POST /v1/hook, POST /v1/hosts/fenced, POST /v1/locks/transfer,
			POST /v1/notify/delete, POST /v1/notify/set, POST /v1/notify/test, POST /v1/processes/hold,
			POST /v1/processes/release, POST /v1/repair, POST /v1/report, POST /v1/vgs/recovery, POST /v1/volumes/activate,
			POST /v1/volumes/deactivate`,
	} {
		for route := range strings.SplitSeq(routes, ",") {
			roles[strings.TrimSpace(route)] = role
		}
	}
	return roles
}

// isAllowed reports whether an entry of a table admits a user with a role, which is "" without a grant.
func isAllowed(entry, role string) bool {
	return entry == forEveryUser || entry == role || (entry == api.RoleConsole && role == api.RoleOperator)
}

func TestEachTypeAndRouteHasARole(t *testing.T) {
	suite.Ordinary(t)
	spec, err := rig.StrictSpec()
	require.NoError(t, err)
	roles, arguments := rolesOfTypes()
	assert.ElementsMatch(t, slices.Collect(maps.Keys(all.All(deps.Deps{}))), slices.Collect(maps.Keys(roles)), "update rolesOfTypes")
	for _, variant := range spec.Components.Schemas["CommandRequest"].Value.OneOf {
		kind := variant.Value.Properties["kind"].Value.Enum[0].(string)
		if roles[kind] != api.RoleOperator {
			continue
		}
		names := slices.Sorted(maps.Keys(variant.Value.Properties["args"].Value.Properties))
		names = slices.DeleteFunc(names, func(name string) bool { return name == api.ArgConfirmed })
		assert.Equal(t, arguments[kind], strings.Join(names, " "), "a delegate can pass every argument of %s", kind)
	}

	routes := []string{"POST " + api.RouteHook} // a test of the server compares the rest with the specification
	for path, item := range spec.Paths.Map() {
		for method := range item.Operations() {
			routes = append(routes, method+" "+path)
		}
	}
	assert.ElementsMatch(t, routes, slices.Collect(maps.Keys(rolesOfRoutes())), "update rolesOfRoutes")
}

// Each type is submitted to a host that does not run the guest. Its executor is also asked directly, as if the origin had not refused.
func TestEachTypeAsEachRole(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		roles, _ := rolesOfTypes()
		executor := s.sim.Cluster.Hosts["kvm-b"].Node().Commands()
		for role, u := range s.users {
			for _, guest := range []string{"own", "other"} {
				cause := command.DelegateCause(u.uid, "", api.Delegate{Groups: []string{u.group}, Guest: s.uuid(guest)})
				for _, kind := range slices.Sorted(maps.Keys(roles)) {
					req := command.NewRequest(kind, "", map[string]string{"guest": guest})
					isDenied := guest != "own" || !isAllowed(roles[kind], role)
					about := role + " " + kind + " " + guest

					status, body := u.call(http.MethodPost, api.RouteCommandPlan, req)
					assert.Equal(t, isDenied, status == http.StatusForbidden, "%s: %s", about, body)
					_, err := executor.PeerPlan(ctx, "kvm-a", api.PeerPlan{Kind: kind, Args: req.Args, Cause: cause})
					assert.Equal(t, isDenied, api.KindOf(err) == api.KindForbidden, "%s: %v", about, err)
					if !isDenied { // TestOperatorRunsItsGuest runs them
						continue
					}
					status, body = u.call(http.MethodPost, api.RouteCommands, req)
					assert.Equal(t, http.StatusForbidden, status, "%s: %s", about, body)
					_, err = executor.PeerRun(ctx, "kvm-a", api.PeerCommand{Sequence: 1, Kind: kind, Args: req.Args, Cause: cause})
					assert.Equal(t, api.KindForbidden, api.KindOf(err), "%s: %v", about, err)
				}
			}
		}
	})
}

func TestEachRouteAsEachRole(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("guest set other --tag red")
		ids := map[string]string{} // of a command that a further operator has submitted for each guest
		for _, guest := range []string{"own", "other"} {
			ids[guest] = s.connect("daemon", 50100).submit(api.KindGuestResume, api.PauseArgs{Guest: guest})
		}
		s.ok("guest set other --remove-tag red")

		for route, entry := range rolesOfRoutes() {
			method, path, _ := strings.Cut(route, " ")
			isListing := method == http.MethodGet && !strings.Contains(path, "{id}") // TestDelegateSeesItsOwnHistory reads them
			for role, u := range s.users {
				for guest, id := range ids {
					body := map[string]any{
						api.RouteCommands:     command.NewRequest(api.KindGuestResume, "", api.PauseArgs{Guest: guest}),
						api.RouteCommandPlan:  command.NewRequest(api.KindGuestResume, "", api.PauseArgs{Guest: guest}),
						api.RouteGuestConsole: api.ConsoleRequest{Guest: guest},
					}[path]
					status, answer := u.call(method, strings.Replace(path, "{id}", id, 1), body)
					isDenied := !isAllowed(entry, role) || (guest != "own" && !isListing)
					assert.Equal(t, isDenied, status == http.StatusForbidden, "%s %s %s: %d %s", role, route, guest, status, answer)
				}
			}
		}
	})
}
