package delegation

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/command/all"
)

// A delegate sees in full what an operator could have done to its guests. Of anything else that concerns them, it sees who did it,
// when and with what result, but no arguments and no messages: those can name files, backups, addresses and keys.

// withheld takes the place of the error of such a command, whose absence would mean success.
const withheld = "only root and the group virtlvm can see the reason"

// Journal is the part of the journal that a Service reads.
type Journal interface {
	GuestEvents(ctx context.Context, uuids []string, after int64, limit int) ([]api.Event, error)
}

func isShownInFull(kind string) bool { return slices.Contains(all.TypesOf(api.RoleOperator), kind) }

func uuidsOf(guests []api.GuestAccess) []string {
	uuids := []string{}
	for _, guest := range guests {
		uuids = append(uuids, guest.UUID)
	}
	return uuids
}

// namesAmong returns the targets that are the names of some guests.
func namesAmong(targets []string, guests []api.GuestAccess) []string {
	return slices.DeleteFunc(targets, func(target string) bool {
		return !slices.ContainsFunc(guests, func(guest api.GuestAccess) bool { return guest.Name == target })
	})
}

// Commands lists the commands in this host's journal that concern some guests.
func (s Service) Commands(ctx context.Context, guests []api.GuestAccess, f api.CommandFilter) ([]api.Command, error) {
	f.Guests = uuidsOf(guests)
	commands, err := s.Manager().List(ctx, f)
	for i, c := range commands {
		commands[i] = reduced(c, guests)
	}
	return commands, err
}

// Command is Commands for the one with an ID. fresh is that of command.Manager.View.
func (s Service) Command(ctx context.Context, guests []api.GuestAccess, id int64, fresh bool) (api.Command, error) {
	found, err := s.Commands(ctx, guests, api.CommandFilter{Before: id + 1, Limit: 1})
	if err != nil {
		return api.Command{}, err
	}
	if len(found) == 0 || found[0].ID != id {
		return api.Command{}, api.Errorf(api.KindForbidden,
			"permission denied: %s has no command %d that concerns your guests; see 'virtlvm command list --all'", s.Host, id)
	}
	c, err := s.Manager().View(ctx, id, fresh)
	return reduced(c, guests), err
}

// reduced copies only what it names, so that a new field stays hidden.
func reduced(c api.Command, guests []api.GuestAccess) api.Command {
	if isShownInFull(c.Kind) {
		return c
	}
	shown := api.Command{
		ID: c.ID, Kind: c.Kind, State: c.State, Argv: []string{}, Targets: namesAmong(c.Targets, guests), Cause: c.Cause,
		Created: c.Created, Finished: c.Finished, ExitCode: c.ExitCode, Side: c.Side, Origin: c.Origin, Executor: c.Executor,
	}
	if c.Error != "" {
		shown.Error = withheld
	}
	return shown
}

// Events lists the transitions of those commands.
func (s Service) Events(ctx context.Context, guests []api.GuestAccess, after int64, limit int) ([]api.Event, error) {
	events, err := s.Journal.GuestEvents(ctx, uuidsOf(guests), after, limit)
	for i, e := range events {
		if !isShownInFull(e.Kind) {
			events[i].Targets = namesAmong(e.Targets, guests)
			events[i].Cause = ""
		}
	}
	return events, err
}

// AuditLog lists what people have done to some guests, on all hosts.
func (s Service) AuditLog(ctx context.Context, guests []api.GuestAccess, f api.AuditFilter) (api.AuditLog, error) {
	return s.History.Audit(ctx, f, scopeOf(guests))
}

// Log also lists what has happened to them.
func (s Service) Log(ctx context.Context, guests []api.GuestAccess, f api.LogFilter) (api.Log, error) {
	return s.History.Query(ctx, f, scopeOf(guests))
}

func scopeOf(guests []api.GuestAccess) *clusterlog.Scope {
	return &clusterlog.Scope{UUIDs: uuidsOf(guests), Detailed: all.TypesOf(api.RoleOperator)}
}
