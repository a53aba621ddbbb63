//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/shapes"
)

// runCell runs a story on a new guest, and checks the guest after each command.
func (e *env) runCell(c cell, name string) {
	g := &shapeGuest{
		env: e, cell: c, prefix: name, name: name, dir: cluster.SharedDir + "/" + name, home: e.a,
		data: contents{}, seen: map[string]bool{}, released: map[string]bool{}, saved: map[string]contents{},
	}
	defer g.discard()
	g.create()
	for i, s := range c.story.steps {
		g.power(c.running)
		// Commands are submitted on both hosts in turn.
		if !g.perform(g.hosts[i%2], s) && s.essential {
			break
		}
	}
	g.power(c.running)
	g.perform(g.b, deleteGuest())
}

// perform runs a step and the checks, and reports whether the command has succeeded.
func (g *shapeGuest) perform(h *cluster.Host, s matrixStep) bool {
	if s.onHome {
		h = g.home
	}
	args := s.args(g)
	c := g.command(h, s.kind, args)
	if s.offline && g.up {
		require.Regexp(g, "running|shut it down|shut off", c.Error, "%s must refuse a running guest", s.kind)
		g.check(matrixStep{quiet: true})
		g.power(false)
		c = g.command(h, s.kind, args)
	}
	if c.Error != "" {
		require.True(g, isExpectedRefusal(g.cell, s, c.Error), "%s failed: %s", s.kind, c.Error)
		g.check(matrixStep{quiet: true})
		return false
	}
	if s.then != nil {
		s.then(g, c)
	}
	if s.kind != api.KindGuestDelete {
		g.check(s)
	}
	return true
}

// restoringCluster serializes cluster.restore among the cells, because a host refuses a second one.
var restoringCluster sync.Mutex

func (g *shapeGuest) command(h *cluster.Host, kind string, args any) api.Command {
	if kind == api.KindClusterRestore {
		restoringCluster.Lock()
		defer restoringCluster.Unlock()
	}
	text, err := json.Marshal(args)
	require.NoError(g, err)
	began := time.Now()
	c := g.submit(h, kind, args)
	g.Logf("%s: %s %s (%.1f s): %s%s", h.Name, kind, text, time.Since(began).Seconds(), c.Outcome, c.Error)
	require.False(g, c.Error == "" && c.Finished.IsZero(), "%s does not end: it is %s: %s", kind, c.State, c.Why)
	return c
}

// result decodes the result of a command.
func result[R any](g *shapeGuest, c api.Command) (r R) {
	require.NoError(g, json.Unmarshal(c.Answer, &r))
	return r
}

// check verifies that the step has changed only the settings that it concerns, and that the guest has its data on both
// hosts. A quiet step that has changed no setting leaves the starts to the next.
func (g *shapeGuest) check(s matrixStep) {
	now := g.readSettings(g.home, g.name)
	require.Empty(g, g.settings.Changes(now, anyOf(bookkeeping, s.concerns)), "settings that %s does not concern", s.kind)
	unchanged := len(g.settings.Changes(now, "")) == 0
	g.settings = now
	if g.up {
		g.inspect(g.home, g.name, "", g.data)
	}
	if s.quiet && unchanged {
		return
	}
	home, other := g.home, g.other()
	g.power(false)
	g.home = other
	g.startPaused()
	require.Empty(g, now.Changes(g.readSettings(other, g.name), anyOf(bookkeeping, s.local)), "the definition on %s differs", other.Name)
	g.power(false)
	g.home = home
	g.startPaused()
	g.settings = g.readSettings(home, g.name)
}

func (g *shapeGuest) readSettings(h *cluster.Host, name string) shapes.Settings {
	settings, err := shapes.ParseSettings(g.must(h, "cat /etc/libvirt/qemu/"+name+".xml"))
	require.NoError(g, err)
	g.seen[settings["uuid"]] = true
	return settings
}

// power lets the guest run on its home, or powers it off.
func (g *shapeGuest) power(on bool) {
	switch {
	case on && !g.up:
		g.startPaused()
		fallthrough
	case on:
		g.must(g.home, fmt.Sprintf("! grep -q \"<domstatus state='paused'\" /run/libvirt/qemu/%[1]s.xml || virsh -q resume %[1]s", g.name))
	case g.up:
		g.must(g.home, "virsh -q destroy "+g.name)
		g.up = false
	}
}

// startPaused starts the guest without running its firmware, compares its disks, and writes to them.
func (g *shapeGuest) startPaused() {
	dom := g.inspect(g.home, g.name, "start --paused "+g.name+";", g.data)
	g.up = true
	var commands []string
	for _, d := range dom.Devices.Disks {
		if d.Device != "disk" || d.ReadOnly != nil || d.Target.Bus == "usb" { // libvirt's releases name USB disks differently
			continue
		}
		offset, value := g.nextBlock(d.Target.Dev)
		commands = append(commands, cluster.WriteCommands(g.name, d.Target.Bus, d.Alias.Name, value, offset, shapeBlock))
	}
	require.NoError(g, g.home.WriteDevice(g.ctx, commands...))
}

// inspect runs virsh commands, and then compares the disks of a running guest with their model.
func (g *shapeGuest) inspect(h *cluster.Host, name, first string, want contents) (dom libvirtxml.Domain) {
	r, err := h.Run(g.ctx, fmt.Sprintf("virsh -q '%s dumpxml %s'", first, name))
	require.NoError(g, err)
	require.Empty(g, r.Stderr, "%s on %s", name, h.Name)
	require.NoError(g, dom.Unmarshal(r.Stdout))
	require.NotNil(g, dom.ID, "%s does not run on %s", name, h.Name)
	script, targets := "set -e\n", []string{}
	for _, d := range dom.Devices.Disks {
		if sourcePath(d.Source) == "" {
			continue
		}
		chain, err := json.Marshal(g.image(d.Driver.Type, d.Source, d.BackingStore))
		require.NoError(g, err)
		targets = append(targets, d.Target.Dev)
		script += fmt.Sprintf("echo %s; qemu-img compare -U %s -f raw %s %s 2>&1\n",
			d.Target.Dev, shapeKey, g.reference(d.Target.Dev, want[d.Target.Dev]), cluster.Quote("json:"+string(chain)))
	}
	require.ElementsMatch(g, slices.Collect(maps.Keys(want)), targets, "the disks of %s on %s", name, h.Name)
	require.NotContains(g, g.must(h, script), "mismatch", "the data of %s on %s", name, h.Name)
	return dom
}

// image returns QEMU's options for the chain that a running guest uses, whatever the images' headers say.
func (g *shapeGuest) image(format string, s *libvirtxml.DomainDiskSource, below *libvirtxml.DomainDiskBackingStore) map[string]any {
	file := map[string]any{"driver": "file", "filename": sourcePath(s)}
	if volume, isLV := strings.CutPrefix(sourcePath(s), "/dev/"); isLV {
		file["driver"], file["cache"], g.seen[volume] = "host_device", map[string]bool{"direct": true}, true
	}
	options := map[string]any{"driver": format, "file": file}
	if s.Encryption != nil {
		options["encrypt"] = map[string]string{"format": "luks", "key-secret": "key"}
	}
	if below != nil && sourcePath(below.Source) != "" {
		options["backing"] = g.image(below.Format.Type, below.Source, below.BackingStore)
	} else if format == "qcow2" {
		options["backing"] = nil
	}
	return options
}

// checkCopy verifies a guest that a command has derived from this one, and deletes it.
func (g *shapeGuest) checkCopy(host, name string, want contents) {
	h := g.hosts[slices.IndexFunc(g.hosts, func(h *cluster.Host) bool { return h.Name == host })]
	exempt := anyOf(bookkeeping, identity, sources, tuning, threads, `-metadata/tags`)
	settings := g.readSettings(h, name)
	require.Empty(g, g.settings.Changes(settings, exempt), "the settings of %s", name)
	require.NotContains(g, settings, "metadata/tags", "a copy inherits no tags")
	g.inspect(h, name, "start --paused "+name+";", want)
	g.must(h, "virsh -q destroy "+name)
	require.Empty(g, g.command(h, api.KindGuestDelete, api.GuestDeleteArgs{Guest: name}).Error)
}

// checkDeleted verifies that the guest is gone, and that the result of a command has named each volume that remains.
func (g *shapeGuest) checkDeleted(r api.GuestDeleteResult) {
	for _, kept := range r.Kept {
		g.released[kept.Volume] = true
	}
	require.Empty(g, slices.DeleteFunc(g.remains(), func(name string) bool { return g.released[name] }), "volumes that nothing accounts for")
	for _, h := range g.hosts {
		require.NotContains(g, g.must(h, "ls /etc/libvirt/qemu"), g.prefix)
	}
}

func anyOf(patterns ...string) string {
	return strings.Join(slices.DeleteFunc(patterns, func(p string) bool { return p == "" }), "|")
}

func isExpectedRefusal(c cell, s matrixStep, message string) bool {
	return slices.ContainsFunc(expectedRefusals(), func(r refusal) bool {
		matches := func(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }
		return matches(r.cells, c.String()) && matches(r.kinds, s.kind) && matches(r.message, message)
	})
}
