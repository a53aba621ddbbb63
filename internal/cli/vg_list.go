package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) vgListCommand() *cli.Command {
	return spec{
		name:    "vg list",
		summary: "List the volume groups and their LUNs",
		text:    "PATHS is the number of working paths on each host. A LUN without a WWID is listed by the UUID of its physical volume.",
		example: "virtlvm vg list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "volume groups", (*client.Client).VolumeGroups, p.volumeGroups)
		},
	}.command()
}

func (p *program) vgShowCommand() *cli.Command {
	return spec{
		name:    "vg show",
		args:    "VG",
		summary: "Show the LUNs of a volume group as each host sees them",
		text:    "If a device is larger than the size that the volume group uses, run `virtlvm vg grow`.",
		example: "virtlvm vg show vg_san",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, func(conn *client.Client, ctx context.Context) (api.VolumeGroup, error) {
				all, err := conn.VolumeGroups(ctx)
				if i := slices.IndexFunc(all, func(g api.VolumeGroup) bool { return g.Name == args[0] }); i >= 0 {
					return all[i], nil
				}
				return api.VolumeGroup{}, cmp.Or(err, error(api.Errorf(api.KindNotFound, "there is no managed volume group %q; see `virtlvm vg list`", args[0])))
			}, p.volumeGroup)
		},
	}.command()
}

// trueKeys lists the notes that apply.
func trueKeys(notes map[string]bool) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(notes)), func(note string) bool { return !notes[note] }), ", ")
}

func (p *program) volumeGroups(all []api.VolumeGroup) error {
	var groups, luns [][]string
	var problems []string
	for _, g := range all {
		groups = append(groups, []string{
			g.Name, g.LockType, api.FormatSize(g.Size), api.FormatSize(g.Free), strconv.Itoa(g.Volumes),
			trueKeys(map[string]bool{"global lock": g.GlobalLock, "evacuating": g.Evacuating}),
		})
		for _, l := range g.LUNs {
			name, paths := cmp.Or(l.WWID, l.UUID), []string{}
			for _, h := range l.Hosts {
				working := slices.DeleteFunc(slices.Clone(h.Paths), func(p api.LUNPath) bool { return !slices.Contains([]string{"", "running", "live"}, p.State) })
				if paths = append(paths, fmt.Sprintf("%s:%d", h.Host, len(working))); h.Problem != "" {
					problems = append(problems, fmt.Sprintf("%s on %s: %s", name, h.Host, h.Problem))
				}
			}
			luns = append(luns, []string{
				name, g.Name, api.FormatSize(l.Size), api.FormatSize(l.Used), strings.Join(paths, " "),
				trueKeys(map[string]bool{"leases": l.Leases, "not allocatable": l.Closed}),
			})
		}
	}
	err := p.table("VG|LOCK TYPE|SIZE|FREE|VOLUMES|NOTES", groups)
	p.printf("\n")
	if err == nil {
		err = p.table("LUN|VG|SIZE|USED|PATHS|NOTES", luns)
	}
	for _, problem := range problems {
		p.paragraph("- ", cell(problem))
	}
	return err
}

func (p *program) volumeGroup(g api.VolumeGroup) error {
	var rows [][]string
	for _, l := range g.LUNs {
		for _, h := range l.Hosts {
			var paths []string
			for _, path := range h.Paths {
				paths = append(paths, strings.TrimSpace(path.Device+" "+path.State))
			}
			if h.Device != "" {
				rows = append(rows, []string{cmp.Or(l.WWID, l.UUID), h.Host, h.Device, api.FormatSize(h.Size), strings.Join(paths, ", ")})
			}
		}
	}
	err := p.volumeGroups([]api.VolumeGroup{g})
	p.printf("\n")
	if err != nil {
		return err
	}
	return p.table("LUN|HOST|DEVICE|SIZE|PATHS", rows)
}
