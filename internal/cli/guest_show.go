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

	local bool // it runs or holds volumes on the host that answered
}

func (p *program) guestShowCommand() *cli.Command {
	return spec{
		name:    "guest show",
		args:    "GUEST",
		summary: "Show details of a guest",
		text: "Shows the hosts on which a guest runs or is defined, and its IP addresses if the guest agent or libvirt knows " +
			"them. For a guest that runs on this host, also shows its volumes and whether it can migrate.\n\n" +
			"It names the settings that await a reboot, the disks that differ from the definition, and the volumes that moves, restores and reverts have left.",
		example: "virtlvm guest show vm1",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (guestDetails, error) {
				g, err := findGuest(ctx, d, args[0])
				if err == nil && g.State != api.GuestShutOff {
					g.Addresses = addressesOf(ctx, d, args[0])
				}
				if err == nil {
					g.Settings, g.Leftovers = settingsOf(ctx, d, args[0]), leftoversOf(ctx, d, g.UUID)
				}
				return g, err
			}, p.guest)
		},
	}.command()
}

// addressesOf ignores errors: libvirt or the agent may be unresponsive, and an older daemon lacks the route.
func addressesOf(ctx context.Context, d *client.Client, guest string) []api.GuestAddress {
	ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
	defer cancel()
	all, _ := d.GuestAddresses(ctx, guest)
	return all
}

// settingsOf ignores errors, like addressesOf.
func settingsOf(ctx context.Context, d *client.Client, guest string) *api.GuestSettings {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if s, err := d.GuestSettings(ctx, guest); err == nil {
		return &s
	}
	return nil
}

// leftover is a volume that a command has left of a guest.
type leftover struct {
	Volume string `json:"volume"`
	Size   int64  `json:"size"`
	Reason string `json:"reason"`
}

// leftoversOf returns nothing if the storage does not respond, so that the rest is still shown.
func leftoversOf(ctx context.Context, d *client.Client, uuid string) (all []leftover) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	volumes, _ := d.Volumes(ctx, "")
	for _, v := range volumes {
		if reason := (model.Volume{Tags: v.Tags}).Leftover(uuid); reason != "" {
			all = append(all, leftover{v.Name, v.Size, reason})
		}
	}
	return all
}

func findGuest(ctx context.Context, d *client.Client, name string) (guestDetails, error) {
	directory, err := guestDirectory(ctx, d)
	if err != nil {
		return guestDetails{}, err
	}
	local, err := d.Guests(ctx)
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
		return g, notFound("guest %q not found%s; see `virtlvm guest list --all`", name, after("; cannot list the guests of ", list(g.Unreachable)))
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

func (p *program) guest(g guestDetails) error {
	p.field("guest", g.Name)
	p.field("uuid", g.UUID)
	p.field("state", g.State)
	for _, e := range g.Hosts {
		p.field("host", cell(e.Host)+" ("+e.State+after(", ID ", identifier(e.ID))+")")
	}
	for _, host := range g.Unreachable {
		p.field("host", host+" (unknown)")
	}
	for _, a := range g.Addresses {
		p.field("address", a.Address+after("/", identifier(a.Prefix))+" ("+cell(cmp.Or(a.Interface, a.MAC, a.Source))+")")
	}
	if g.Settings != nil {
		p.settings(*g.Settings)
	}
	if g.local {
		p.field("pid", identifier(g.PID))
		p.field("job", g.Job)
		p.field("migration", cmp.Or(after("not possible: ", strings.Join(g.CannotMigrate, "; ")), "possible"))
	}
	for _, e := range g.Hosts {
		for _, change := range e.DiskChanges {
			p.field("changed", change)
		}
	}
	for _, l := range g.Leftovers {
		p.field("leftover", fmt.Sprintf("%s, %s (%s)", l.Volume, api.FormatSize(l.Size), l.Reason))
	}
	if g.Note != "" {
		p.field("note", g.Note)
	}
	if len(g.Volumes) == 0 {
		return nil
	}
	p.printf("\n")
	return p.table("VOLUME|ROLE|PHASE|WANTED|ACTUAL", collect(g.Volumes, func(d api.GuestDisk) []string {
		return []string{d.Volume, d.Role, d.Phase, d.Wanted, d.Actual}
	}))
}
