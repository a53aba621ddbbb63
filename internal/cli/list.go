package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// guestStates are the values of `list --state`.
func guestStates() []string { return []string{"running", "paused", "stopped", api.Unknown} }

func (p *program) listCommand() *cli.Command {
	return spec{
		name:    "list",
		args:    "[PATTERN...]",
		summary: "List the guests of the cluster",
		text: "Lists each guest once, wherever it runs. A PATTERN selects the names that contain it, or that match it if it has " +
			"wildcards such as `*`. DISK is the size of all disks, and BACKUP the age of the last backup. `?` means that a value " +
			"cannot be determined. `virtlvm guest show` lists the changes that are pending until a reboot.",
		example: "virtlvm list --tag web --state running",
		flags: []cli.Flag{
			tagFilterFlag("List only"),
			valueFlag("state", "List only the guests in `CONDITION`: running, paused, stopped or unknown", ""),
			valueFlag("on", "List only the guests that run on `HOST`", ""),
			&cli.BoolFlag{Name: "names", Aliases: []string{"q"}, Usage: "Print only the names, one on each line"},
		},
		run: p.listGuests,
	}.command()
}

// guestListing is the JSON of `list`.
type guestListing struct {
	Guests      []listedGuest `json:"guests"`
	Unreachable []string      `json:"unreachable,omitempty"`
	Down        []string      `json:"down,omitempty"`
}

type listedGuest struct {
	api.ClusterGuest
	Resources *api.GuestResources `json:"resources,omitempty"` // absent if they cannot be determined
	Backup    lastBackup          `json:"backup"`
}

func (p *program) listGuests(c *cli.Context, patterns []string) error {
	selected, err := guestFilter(c, patterns)
	if err != nil {
		return err
	}
	conn, done, err := connect(c)
	if err != nil {
		return err
	}
	defer done()

	c.Context = client.ForDisplay(c.Context)
	var resources []api.GuestResources
	var backups backupRecords
	var details sync.WaitGroup
	if !c.Bool("names") {
		details.Go(func() { resources, _ = briefly(c.Context, with("", conn.GuestResources)) })
		details.Go(func() { backups = readBackupRecords(c.Context, conn, "") })
	}
	all, err := limited(c, slow, conn.ClusterGuests)
	details.Wait()
	if err != nil {
		return err
	}
	warnOfMissingGuests(c, slices.Concat(all.Unreachable, all.Down))
	guests := slices.DeleteFunc(all.Guests, func(g api.ClusterGuest) bool { return !selected(g) })
	if c.Bool("names") {
		names := collect(guests, func(g api.ClusterGuest) string { return g.Name })
		return errors.Join(show(p, c, names, p.names), checkListed(all, c.String("on")))
	}

	listing := guestListing{Unreachable: all.Unreachable, Down: all.Down, Guests: collect(guests, func(g api.ClusterGuest) listedGuest {
		listed := listedGuest{ClusterGuest: g, Backup: backups.last(g.UUID)}
		if i := slices.IndexFunc(resources, func(r api.GuestResources) bool { return r.UUID == g.UUID }); i >= 0 {
			listed.Resources = &resources[i]
		}
		return listed
	})}
	return errors.Join(show(p, c, listing, p.guestListing), checkListed(all, c.String("on")))
}

// checkListed keeps a host that does not answer from looking empty.
func checkListed(all api.ClusterGuests, host string) error {
	if !slices.Contains(all.Unreachable, host) {
		return nil
	}
	return api.Errorf(api.KindUnknown, "%s does not answer, so further guests may run there; see `virtlvm host list`", host)
}

func warnOfMissingGuests(c *cli.Context, hosts []string) {
	if len(hosts) > 0 && !c.Bool("json") {
		warn(c, "the unregistered guests of "+strings.Join(hosts, ", ")+" are missing; see `virtlvm host list`")
	}
}

func guestFilter(c *cli.Context, patterns []string) (func(api.ClusterGuest) bool, error) {
	state := strings.ToLower(c.String("state"))
	if slices.Contains([]string{"stopped", "shutoff", "shut-off", "off"}, state) {
		state = api.GuestShutOff
	}
	if c.IsSet("state") && state != api.GuestShutOff && !slices.Contains(guestStates(), state) {
		return nil, usageError("invalid state %q; specify one of: %s", c.String("state"), strings.Join(guestStates(), ", "))
	}
	for _, pattern := range patterns {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			return nil, usageError("invalid pattern %q; specify a part of a name, or a pattern such as 'web*'", pattern)
		}
	}
	if err := checkHostOption(c, "on"); err != nil {
		return nil, err
	}
	return func(g api.ClusterGuest) bool {
		hasName := len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool { return matchesName(pattern, g.Name) })
		hasState := state == "" || g.State == state
		isOnHost := c.String("on") == "" || g.Host == c.String("on")
		hasTags := !lacksTag(c, g.Tags)
		return hasName && hasState && isOnHost && hasTags
	}, nil
}

// isPattern reports whether a text has wildcards, and is well-formed.
func isPattern(text string) bool {
	_, err := path.Match(text, "")
	return err == nil && strings.ContainsAny(text, "*?[")
}

func matchesName(pattern, name string) bool {
	if !isPattern(pattern) {
		return strings.Contains(name, pattern)
	}
	matches, _ := path.Match(pattern, name) //nolint:errcheck // the pattern was checked
	return matches || name == pattern
}

func (p *program) names(names []string) error {
	for _, name := range names {
		p.printf("%s\n", line(name))
	}
	return nil
}

func (p *program) guestListing(all guestListing) error {
	if len(all.Guests) == 0 {
		p.printf("no guests\n")
		return nil
	}
	return p.table("GUEST|STATE|HOST|CPU?|MEM?|DISK?|ADDRESS|HA|BACKUP|TAGS|PROBLEM", collect(all.Guests, func(g listedGuest) []string {
		return slices.Concat([]string{g.Name, g.State, g.Host}, resourceCells(g.Resources),
			[]string{haCell(g.HA), g.Backup.cell(), strings.Join(g.Tags, ","), g.problemCell()})
	}))
}

func (g listedGuest) problemCell() string {
	if g.Resources == nil || len(g.Resources.Pending) == 0 {
		return g.Problem
	}
	return "changes pending" + after("; ", g.Problem)
}

const unknownCell = "?"

func resourceCells(r *api.GuestResources) []string {
	if r == nil || r.CPUs == 0 {
		return []string{unknownCell, unknownCell, unknownCell, unknownCell}
	}
	var size int64
	for _, d := range r.Drives {
		if d.Device != "cdrom" && !d.Seed {
			size += cmp.Or(d.Size, d.Allocated)
		}
	}
	return []string{number(r.CPUs), shortSize(r.Memory), shortSize(size), optional(api.OwnAddresses(r.Addresses, r.MACs))}
}

// haCell names only the states that need attention.
func haCell(ha *api.GuestHA) string {
	switch {
	case ha == nil:
		return "off"
	case ha.State == "protected", ha.State == "stopped":
		return "on"
	}
	return ha.State
}

// shortSize formats a size for a narrow column, such as "512M" or "1.5G", and 0 as "".
func shortSize(bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	value := float64(bytes)
	unit := 0
	for ; value >= 1000; unit++ {
		value /= 1024
	}
	digits := 0
	if value < 10 {
		digits = 1
	}
	return strings.TrimSuffix(fmt.Sprintf("%.*f", digits, value), ".0") + "BKMGTPE"[unit:unit+1]
}

// briefly runs a query whose answer only completes a listing. ok is false if it has failed or taken too long.
func briefly[T any](ctx context.Context, query func(context.Context) (T, error)) (answer T, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	answer, err := query(ctx)
	return answer, err == nil
}

// backupRecords has what is known about the backups of all guests.
type backupRecords struct {
	directories []api.BackupDirectory
	complete    bool // all directories have been read
	status      []api.BackupStatus
}

// readBackupRecords reads those of the guest with a UUID, or of all if that is empty.
func readBackupRecords(ctx context.Context, conn *client.Client, uuid string) (r backupRecords) {
	var status sync.WaitGroup
	status.Go(func() { r.status, _ = briefly(ctx, with(uuid, conn.BackupStatusOf)) })
	directories, ok := briefly(ctx, with(uuid, conn.Backups))
	status.Wait()
	r.directories = directories
	r.complete = ok && !slices.ContainsFunc(directories, func(d api.BackupDirectory) bool { return d.Problem != "" })
	return r
}

// lastBackup describes the newest usable backup of a guest.
type lastBackup struct {
	Time time.Time `json:"time,omitzero"`
	// State is "ok", "none", "unknown", or the state of a policy that is "failed" or "overdue".
	State string `json:"state"`
}

// last takes the backup from the directories. The policies' record counts only if one is unreadable.
func (r backupRecords) last(uuid string) lastBackup {
	times := []time.Time{{}}
	for _, dir := range r.directories {
		for _, b := range dir.Backups {
			if b.UUID == uuid && b.Problem == "" {
				times = append(times, b.Created)
			}
		}
	}
	var last lastBackup
	for _, s := range r.status {
		if s.UUID == uuid && !r.complete {
			times = append(times, s.LastSuccess)
		}
		if s.UUID == uuid && (s.State == "failed" || s.State == "overdue") {
			last.State = s.State
		}
	}
	last.Time = slices.MaxFunc(times, time.Time.Compare)
	switch {
	case last.State != "":
	case !last.Time.IsZero():
		last.State = "ok"
	case r.complete:
		last.State = "none"
	default:
		last.State = api.Unknown
	}
	return last
}

func (b lastBackup) cell() string {
	switch b.State {
	case "ok":
		return api.FormatAge(time.Since(b.Time))
	case api.Unknown:
		return unknownCell
	}
	return b.State
}

// sentence is for the question before a deletion.
func (b lastBackup) sentence() string {
	switch {
	case !b.Time.IsZero():
		return fmt.Sprintf("its last backup is from %s (%s ago), and is kept", stamp(b.Time), api.FormatAge(time.Since(b.Time)))
	case b.State == "none":
		return "no backup of it was found"
	}
	return "no backup of it was found, but not all backup directories could be read"
}
