package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

func (p *program) volumeCommand() *cli.Command {
	return noun("volume", "Manage volumes",
		p.volumeListCommand(false),
		p.volumeShowCommand(),
		p.volumeCreateCommand(),
		p.volumeTemplateCommand(),
		p.volumeAssignCommand(),
		p.volumeResizeCommand(),
		p.volumeCompactCommand(),
		p.volumeFlattenCommand(),
		p.volumeCopyCommand(),
		p.volumeMoveCommand(),
		p.volumeSnapshotCommand(),
		p.volumeImportCommand(),
		p.volumeExportCommand(),
		p.volumeEraseCommand(),
		p.volumeDeleteCommand(),
		p.volumePruneCommand(),
		p.volumeActivateCommand(),
		p.volumeDeactivateCommand(),
	)
}

func (p *program) volumeListCommand(local bool) *cli.Command {
	return spec{
		name:    "volume list",
		args:    "[VG]",
		summary: "List volumes",
		text: "Lists the volumes of all managed volume groups, or of VG, with their guests. SIZE is the allocated size; thin volumes " +
			"also have a VIRTUAL and a USED size. In a terminal, PURPOSE says what each is for, and records are omitted.\n\n" +
			"With --verbose, HOLDERS shows each host that holds the lock, its mode (ex or sh in a pipe) and, for a failed host, when its lease " +
			"expires. It is `-` for a free volume and `unknown` if the lease cannot be read. STATE marks templates and incomplete or " +
			"superseded volumes.\n\n" +
			"With --templates, lists each image of each template with the guests that need it. New guests get the current one.",
		example: "virtlvm volume list vg_san",
		flags: []cli.Flag{
			valueFlag("guest", "List only the volumes of `GUEST`", ""),
			boolFlag("unattached", "List only the volumes that no guest has"),
			boolFlag("templates", "List only the templates, with their guests"),
			&cli.BoolFlag{Name: "local", Usage: "Show the wanted and actual state of each volume on this host", Value: local},
			verboseFlag(),
		},
		run: func(c *cli.Context, args []string) error {
			if c.Bool("templates") {
				return p.listTemplates(c, optional(args))
			}
			table := p.volumeList
			if c.Bool("local") {
				table = p.localVolumes
			} else if p.concise(c) {
				table = p.volumePurposes
			}
			return requestList(p, c, slow, "volumes", func(d *client.Client, ctx context.Context) ([]api.Volume, error) {
				return p.selectVolumes(ctx, c, d, optional(args))
			}, table)
		},
	}.command()
}

func (p *program) selectVolumes(ctx context.Context, c *cli.Context, d *client.Client, vg string) ([]api.Volume, error) {
	guest := c.String("guest")
	filters := guest != "" || c.Bool("unattached")
	if c.Bool("local") && !filters {
		return d.Volumes(ctx, vg)
	}
	all, err := d.VolumesWithPurposes(ctx, vg)
	if err != nil {
		return nil, err
	}
	if filters && slices.ContainsFunc(all, func(v api.Volume) bool { return v.Purpose == api.Unknown }) {
		warn(c, "the guests of some volumes are unknown, so the list may be incomplete; see `virtlvm host list`")
	}
	hidesInternal := p.concise(c) && !c.Bool("json")
	return slices.DeleteFunc(all, func(v api.Volume) bool {
		ofOtherGuest := guest != "" && v.Guest != guest
		isAttached := c.Bool("unattached") && v.Purpose != api.PurposeUnattached
		return ofOtherGuest || isAttached || (hidesInternal && isInternal(v))
	}), nil
}

func isInternal(v api.Volume) bool {
	_, isRecord := model.Volume{Tags: v.Tags}.HasTagOf(model.TagRecord)
	return isRecord || v.Purpose == api.PurposeInternal
}

// diskOf returns GUEST:TARGET for a current disk, and otherwise the guest alone.
func diskOf(v api.Volume) string {
	if v.Purpose == api.PurposeDisk {
		return v.Guest + ":" + v.Target
	}
	return v.Guest
}

func (p *program) volumePurposes(volumes []api.Volume) error {
	if volumes[0].Purpose == "" { // with --local
		return p.volumeList(volumes)
	}
	return p.table("VOLUME|GUEST|PURPOSE|SIZE|VIRTUAL?|USED?|FORMAT??|HOLDERS", collect(volumes, func(v api.Volume) []string {
		return []string{
			v.Name, diskOf(v), v.Purpose, shortSize(v.Size), shortSize(v.VirtualSize), shortSize(v.Used), format(v), holders(v, plainMode),
		}
	}))
}

func (p *program) volumeList(volumes []api.Volume) error {
	headings := "VOLUME|SIZE"
	thin := slices.ContainsFunc(volumes, func(v api.Volume) bool { return v.Thin })
	if thin {
		headings += "|VIRTUAL|USED|RECLAIMABLE"
	}
	headings += "|FORMAT|BACKING|HOLDERS|STATE"
	hasPurposes := volumes[0].Purpose != ""
	if hasPurposes {
		headings += "|GUEST|PURPOSE"
	}
	return p.table(headings, collect(volumes, func(v api.Volume) []string {
		row := []string{v.Name, api.FormatSize(v.Size)}
		if thin {
			row = append(row, knownSize(v.VirtualSize), knownSize(v.Used), knownSize(v.Reclaimable))
		}
		row = append(row, format(v), v.Backing, holders(v, p.lockMode), volumeState(v))
		if hasPurposes {
			row = append(row, diskOf(v), v.Purpose)
		}
		return row
	}))
}

func (p *program) localVolumes(volumes []api.Volume) error {
	rows := make([][]string, 0, len(volumes))
	for _, v := range volumes {
		rows = append(rows, []string{
			v.Name, v.Type, api.FormatSize(v.Size), p.lockMode(v.Wanted), p.lockMode(v.Actual), api.YesNo(v.Open),
			holders(v, p.lockMode), list(v.Guests), v.Note,
		})
	}
	return p.table("VOLUME|TYPE??|SIZE?|WANTED|ACTUAL|OPEN|HOLDERS|GUESTS|NOTE", rows)
}

func (p *program) volumeShowCommand() *cli.Command {
	return spec{
		name:    "volume show",
		args:    "VOLUME",
		summary: "Show details of a volume",
		text:    "Shows the size, format, backing image, overlays and lock holders of a volume, and its state on this host.",
		example: "virtlvm volume show vm1:vda",
		flags:   []cli.Flag{verboseFlag()},
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, getVolume(args[0]), func(v api.Volume) error {
				p.showVolume(v, p.concise(c))
				return nil
			})
		},
	}.command()
}

func getVolume(name string) call[api.Volume] {
	return func(d *client.Client, ctx context.Context) (api.Volume, error) { return d.Volume(ctx, name) }
}

func (p *program) showVolume(v api.Volume, concise bool) {
	p.field("volume", v.Name)
	if v.Outdated != "" {
		p.field("warning", v.Outdated)
	}
	if !concise {
		p.field("uuid", v.UUID)
		p.diskIdentity(v.Disk)
		p.field("type", v.Type)
	} else if v.Disk.Owner == model.DiskIndependent {
		p.field("owner", "none; the disk outlives every guest")
	}
	p.field("size", exactSize(v.Size))
	p.field("format", format(v))
	if v.VirtualSize > 0 && v.VirtualSize != v.Size {
		p.field("capacity", api.FormatSize(v.VirtualSize))
	}
	if v.Used > 0 {
		p.field("used", api.FormatSize(v.Used)+" of "+api.FormatSize(v.Size)+" allocated")
	}
	if v.Encrypted {
		p.field("encrypted", "yes")
	}
	if v.Replaced || (v.TemplateName != "" && v.TemplateName != v.Name) {
		p.field("template", v.TemplateName+replacedNote(v.Replaced))
	}
	if isLong := len(v.UsedBy) > usesShown; concise && v.Template && isLong {
		p.field("use", "by several guests; see `virtlvm volume list --templates`, or add --verbose")
		v.UsedBy = nil
	}
	for _, use := range v.UsedBy {
		p.field("use", use)
	}
	p.field("state", volumeState(v))
	p.field("backing", v.Backing)
	p.field("overlays", strings.Join(v.Children, " "))
	if concise {
		p.field("holders", holders(v, plainMode))
		p.field("note", v.Note)
		return
	}
	p.field("creator", tagged(v, model.TagCommand))
	p.field("tags", strings.Join(v.Tags, " "))
	p.field("holders", holders(v, p.lockMode))
	p.field("wanted", p.lockMode(v.Wanted))
	p.field("actual", p.lockMode(v.Actual))
	p.field("open", api.YesNo(v.Open))
	p.field("guests", strings.Join(v.Guests, " "))
	p.field("note", v.Note)
}

func format(v api.Volume) string { return cmp.Or(v.Format, "raw") }

// tagged returns the value of the tag with the given prefix, or "".
func tagged(v api.Volume, prefix string) string {
	rest, _ := model.Volume{Tags: v.Tags}.HasTagOf(prefix)
	return rest
}

func volumeState(v api.Volume) string {
	var all []string
	t := model.Volume{Tags: v.Tags}
	if key, ok := t.HasTagOf(model.TagIncomplete); ok {
		all = append(all, "incomplete (command "+key+")")
	}
	if v.Thin {
		all = append(all, "thin")
	}
	if t.HasTag(model.TagSuperseded) {
		all = append(all, "superseded")
	}
	if t.Importing() {
		all = append(all, "importing")
	} else if t.HasTag(model.TagRestoring) {
		all = append(all, "restoring")
	}
	if owner, ok := t.HasTagOf(model.TagRecord); owner == model.ClusterRecord {
		all = append(all, "cluster record")
	} else if ok {
		all = append(all, "guest record")
	}
	if t.Frozen() {
		all = append(all, "frozen")
	}
	if t.Template() {
		text := "template"
		if t.FormerTemplate() {
			text = "replaced template"
		}
		if n := len(v.Children); n > 0 {
			text += " (overlays: " + number(n) + ")"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// plainMode names only the unusual mode of a lock.
func plainMode(mode string) string {
	if mode == "sh" {
		return "shared"
	}
	return ""
}

// holders distinguishes an unknown holder from none. describe gives the word for the mode of a lock.
func holders(v api.Volume, describe func(mode string) string) string {
	if v.Known == api.KnownUnknown {
		return "unknown"
	}
	texts := make([]string, 0, len(v.Holders))
	for _, h := range v.Holders {
		var notes []string
		if mode := describe(h.Mode); mode != "" {
			notes = append(notes, mode)
		}
		if h.State != "live" {
			notes = append(notes, h.State)
		}
		if h.FreeIn > 0 {
			notes = append(notes, fmt.Sprintf("free in %ds", h.FreeIn))
		}
		text := h.Host
		if len(notes) > 0 {
			text += "(" + strings.Join(notes, ",") + ")"
		}
		texts = append(texts, text)
	}
	return list(texts)
}
