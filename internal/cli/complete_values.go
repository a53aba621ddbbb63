package cli

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// completer lists the values of placeholders. Errors are ignored: they only leave a list empty.
type completer struct {
	daemon  *client.Client
	typed   commandLine
	current string // the word that is being completed
}

func ignoring[T any](answer T, _ error) T { return answer }

// guest returns the guest that the command line names.
func (c completer) guest() string { return optional(c.typed.args) }

func (c completer) values(ctx context.Context, placeholder string) []string {
	switch placeholder {
	case "VOLUME":
		return c.volumes(ctx)
	case "IMAGE", "ISO":
		templates := slices.DeleteFunc(c.briefVolumes(ctx, false), func(v api.Volume) bool { return !v.Template })
		return api.SortedSet(collect(templates, func(v api.Volume) string { return cmp.Or(v.TemplateName, v.Name) }))
	case "DISK":
		return c.targets(ctx, c.guest(), true)
	case "TARGET":
		return c.targets(ctx, c.guest(), false)
	case "VG":
		managed := slices.DeleteFunc(ignoring(c.daemon.Status(ctx)).VGs, func(vg api.VG) bool { return !vg.InScope })
		return collect(managed, func(vg api.VG) string { return vg.Name })
	case "GUEST", "PATTERN":
		return collect(c.guests(ctx), func(g api.GuestEntry) string { return g.Name })
	case "TAG":
		return slices.Concat(collect(c.guests(ctx), func(g api.GuestEntry) []string { return g.Tags })...)
	case "SNAPSHOT":
		return collect(ignoring(c.daemon.Snapshots(ctx, c.guest())), func(s api.GuestSnapshot) string { return s.Name })
	case "BACKUP":
		return c.backups(ctx)
	case "POLICY":
		return collect(ignoring(c.daemon.BackupPolicies(ctx)), func(p api.BackupPolicy) string { return p.Name })
	case "NETWORK":
		return ignoring(c.daemon.Networks(ctx))
	case "HOST":
		return collect(peerMembers(ignoring(c.daemon.Peers(ctx))), func(m parse.Member) string { return m.Name })
	case "ID":
		open := ignoring(c.daemon.Commands(ctx, api.CommandFilter{States: []string{api.StateOpen}}))
		return collect(open, func(c api.Command) string { return number(c.ID) })
	}
	return map[string][]string{
		"STATE":     stateNames(),
		"CONDITION": guestStates(),
		"FIGURE":    sortKeys(),
		"GROUPING":  {"guest", "tag"},
		"FORMAT":    {"raw", "qcow2"},
		"ACTION":    {string(model.DisconnectContinue), string(model.DisconnectCancel)},
		"SWITCH":    {"on", "off"},
		"RESULT":    {"completed", "failed"},
		"OPERATION": {api.OpRead, api.OpWrite, api.OpResize, api.OpSnapshot, api.OpDelete},
	}[placeholder]
}

func (c completer) guests(ctx context.Context) []api.GuestEntry {
	return ignoring(c.daemon.GuestDirectory(ctx)).Guests
}

// briefVolumes lists the volumes without reading any of them.
func (c completer) briefVolumes(ctx context.Context, purposes bool) []api.Volume {
	return ignoring(c.daemon.SelectVolumes(ctx, api.VolumeFilter{Brief: true, Purposes: purposes}))
}

// volumes offers VG/LV, and GUEST:TARGET once a letter has been typed.
func (c completer) volumes(ctx context.Context) []string {
	prefix := ""
	if strings.HasPrefix(c.current, "/") {
		prefix = "/dev/"
	}
	mayBeDisk := c.current != "" && !strings.Contains(c.current, "/")
	var names []string
	for _, v := range c.briefVolumes(ctx, mayBeDisk) {
		if !isInternal(v) {
			names = append(names, prefix+v.Name)
		}
		if v.Purpose == api.PurposeDisk {
			names = append(names, v.Guest+":"+v.Target)
		}
	}
	return names
}

// targets offers the drives of a guest and, once a letter has been typed, their volumes if those are accepted.
func (c completer) targets(ctx context.Context, guest string, volumes bool) (names []string) {
	if guest == "" {
		return nil
	}
	for _, r := range ignoring(c.daemon.GuestResources(ctx, guest)) {
		for _, d := range r.Drives {
			names = append(names, d.Target)
			if volumes && d.Source != "" && c.current != "" {
				names = append(names, d.Source)
			}
		}
	}
	return names
}

// backups offers the IDs of a guest's backups, in --dir or else in the known directories.
func (c completer) backups(ctx context.Context) (ids []string) {
	dir := c.typed.values["dir"]
	if dir != "" {
		dir = ignoring(filepath.Abs(dir))
	}
	var uuid string // a guest that no longer exists must be searched for among all
	if c.guest() != "" {
		if found := ignoring(c.daemon.DirectoryOf(ctx, api.GuestFilter{Guest: c.guest()})).Guests; len(found) > 0 {
			uuid = found[0].UUID
		}
	}
	for _, d := range ignoring(c.daemon.BackupsIn(ctx, uuid, dir)) {
		for _, b := range d.Backups {
			if b.Guest == c.guest() && (dir == "" || filepath.Clean(d.Dir) == dir) {
				ids = append(ids, b.ID)
			}
		}
	}
	return ids
}
