package cli

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

// guestDetails is the JSON of `guest show`.
type guestDetails struct {
	api.Guest
	Hosts       []api.GuestEntry   `json:"hosts"`
	Unreachable []string           `json:"unreachable,omitempty"`
	Addresses   []api.GuestAddress `json:"addresses,omitempty"`

	Settings  *api.GuestSettings `json:"settings,omitempty"`
	Leftovers []leftover         `json:"leftovers,omitempty"`

	Registered bool                `json:"registered,omitempty"`
	HA         *api.GuestHA        `json:"ha,omitempty"`
	Drives     []api.GuestDrive    `json:"drives,omitempty"`
	Snapshots  []api.GuestSnapshot `json:"snapshots,omitempty"`
	LastBackup time.Time           `json:"last_backup,omitzero"`
	Backups    []api.BackupStatus  `json:"backup_status,omitempty"`
	Problems   []string            `json:"problems,omitempty"`

	RunningSince time.Time `json:"running_since,omitzero"`
	// Log has its latest entries, newest first, for a user who may read them.
	Log []api.LogEntry `json:"log,omitempty"`

	Rules       api.PlacementRules `json:"rules,omitzero"`
	BrokenRules []string           `json:"broken_rules,omitempty"`

	// unknown names the parts that the daemon has not reported.
	unknown map[string]bool

	local bool // it runs or holds volumes on the host that answered
}

// leftover is a volume that a command has left of a guest.
type leftover struct {
	Volume string `json:"volume"`
	Size   int64  `json:"size"`
	Reason string `json:"reason"`
}

func findGuest(ctx context.Context, d *client.Client, name string) (guestDetails, error) {
	directory, err := d.DirectoryOf(ctx, api.GuestFilter{Guest: name})
	if err != nil {
		return guestDetails{}, err
	}
	local, err := d.GuestsOf(ctx, name)
	if err != nil {
		return guestDetails{}, err
	}
	g := guestDetails{
		Hosts:       slices.DeleteFunc(directory.Guests, func(e api.GuestEntry) bool { return e.Name != name }),
		Unreachable: directory.Unreachable,
	}
	if i := slices.IndexFunc(local, func(g api.Guest) bool { return g.Name == name }); i >= 0 {
		g.Guest, g.local = local[i], true
		return g, nil
	}
	if len(g.Hosts) == 0 {
		return g, notFound("guest %q not found%s; see `virtlvm list`", name, after("; cannot list the guests of ", list(g.Unreachable)))
	}
	g.Guest = api.Guest{Name: name, UUID: g.Hosts[0].UUID, State: api.GuestShutOff, Volumes: []api.GuestDisk{}}
	if len(g.Unreachable) > 0 {
		g.State = api.Unknown
	}
	for _, e := range g.Hosts {
		if e.State != api.GuestShutOff {
			g.UUID, g.State, g.Note = e.UUID, e.State, "add --host "+e.Host+" to show its volumes"
		}
	}
	return g, nil
}

// tolerate ignores errors, so that the rest is still shown: libvirt, the storage or a host may be unresponsive.
func tolerate[T any](ctx context.Context, g *guestDetails, part string, query func(context.Context) (T, error)) T {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	answer, err := query(ctx)
	g.unknown[part] = err != nil
	return answer
}

func (g *guestDetails) complete(ctx context.Context, d *client.Client) {
	g.unknown = map[string]bool{}
	if s := tolerate(ctx, g, "settings", with(g.Name, d.GuestSettings)); !g.unknown["settings"] {
		g.Settings = &s
	}
	if g.State != api.GuestShutOff {
		g.Addresses = tolerate(ctx, g, "addresses", with(g.Name, d.GuestAddresses))
	}
	for _, c := range tolerate(ctx, g, "HA", with(cmp.Or(g.UUID, g.Name), d.ClusterGuestsOf)).Guests {
		if c.UUID == g.UUID {
			g.Registered, g.HA, g.Problems = c.Registered, c.HA, append(g.Problems, c.Problem)
			g.Rules = c.Rules
			g.BrokenRules = c.BrokenRules
		}
	}
	for _, r := range tolerate(ctx, g, "disks", with(g.Name, d.GuestResources)) {
		if r.UUID == g.UUID {
			g.Drives, g.Problems = r.Drives, append(g.Problems, r.Problem)
			g.RunningSince = r.RunningSince
		}
	}
	g.Snapshots = tolerate(ctx, g, "snapshots", with(g.Name, d.Snapshots))
	g.findLeftovers(ctx, d)
	g.findBackups(ctx, d)
	g.Log = tolerate(ctx, g, "log", func(ctx context.Context) (api.Log, error) {
		const latest = 5
		return d.Log(ctx, api.LogFilter{AuditFilter: api.AuditFilter{Guest: g.UUID, Limit: latest}})
	}).Entries
	g.Problems = slices.DeleteFunc(g.Problems, func(text string) bool { return text == "" })
}

// findLeftovers lists the volumes that the guest no longer uses.
func (g *guestDetails) findLeftovers(ctx context.Context, d *client.Client) {
	own := api.VolumeFilter{GuestUUID: g.UUID, Brief: true}
	list := func(ctx context.Context) ([]api.Volume, error) { return d.SelectVolumes(ctx, own) }
	volumes := tolerate(ctx, g, "leftovers", list)
	for _, v := range volumes {
		if reason := (model.Volume{Tags: v.Tags}).Leftover(g.UUID); reason != "" {
			g.Leftovers = append(g.Leftovers, leftover{v.Name, v.Size, reason})
		}
	}
	if !slices.ContainsFunc(volumes, g.wasDisk) {
		return // and the other guests need not be read
	}
	own.Purposes = true
	for _, v := range tolerate(ctx, g, "former disks", list) {
		if g.wasDisk(v) && v.Purpose == api.PurposeUnattached {
			g.Leftovers = append(g.Leftovers, leftover{v.Name, v.Size, "former disk that a detach, revert or restore has left"})
		}
	}
}

// wasDisk reports whether a volume has the current data of a disk that the guest no longer has.
func (g *guestDetails) wasDisk(v api.Volume) bool {
	tags := model.Volume{Tags: v.Tags}
	isOwn := tags.HasTag(model.TagGuest+g.UUID) || v.Disk.Owner == g.UUID
	isAttached := slices.ContainsFunc(g.Drives, func(drive api.GuestDrive) bool { return drive.Source == v.Name })
	return isOwn && !isAttached && !tags.Retired() && !tags.HasTag(model.TagMedium)
}

// findBackups takes the newest usable backup from the directories. The policies' record counts only if one is unreadable.
func (g *guestDetails) findBackups(ctx context.Context, d *client.Client) {
	times := []time.Time{{}}
	for _, dir := range tolerate(ctx, g, "backup", with(g.UUID, d.Backups)) {
		g.unknown["backup"] = g.unknown["backup"] || dir.Problem != ""
		for _, b := range dir.Backups {
			if b.Problem == "" {
				times = append(times, b.Created)
			}
		}
	}
	for _, s := range tolerate(ctx, g, "policies", with(cmp.Or(g.UUID, g.Name), d.BackupStatusOf)) {
		if s.UUID == g.UUID && s.Policy != "" {
			if g.Backups = append(g.Backups, s); g.unknown["backup"] {
				times = append(times, s.LastSuccess)
			}
		}
	}
	g.LastBackup = slices.MaxFunc(times, time.Time.Compare)
}

func with[T any](name string, query func(context.Context, string) (T, error)) func(context.Context) (T, error) {
	return func(ctx context.Context) (T, error) { return query(ctx, name) }
}
