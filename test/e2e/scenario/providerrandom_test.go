//go:build e2e

package scenario

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/e2e/cluster"
)

// coderStep changes a guest of a workspace. It returns false if it does not apply.
type coderStep struct {
	name   string
	weight int
	run    func(*coder, *workspace, *codedGuest) bool
}

func coderSteps() (weighted []coderStep) {
	for _, s := range []coderStep{
		{"edit", 8, (*coder).edit},
		{"lose state", 2, (*coder).loseState},
		{"misspell", 1, (*coder).misspell},
		{"intrude", 1, (*coder).intrude},
		{"replace", 1, (*coder).replace},
		{"destroy", 1, (*coder).destroy},
		{"write", 8, (*coder).writeAny},
		{"snapshot", 4, (*coder).snapshot},
		{"merge", 3, (*coder).merge},
		{"revert", 5, (*coder).revert},
		{"move", 3, (*coder).move},
		{"backup", 3, (*coder).backup},
		{"restore", 5, (*coder).restore},
		{"rename", 2, (*coder).rename},
		{"start", 4, (*coder).start},
	} {
		weighted = append(weighted, slices.Repeat([]coderStep{s}, s.weight)...)
	}
	return weighted
}

// providerRandom mixes OpenTofu with changes by hand, for STEPS steps from SEED.
func providerRandom(e *env) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	require.NoError(e, err)
	steps, err := strconv.Atoi(cmp.Or(os.Getenv("STEPS"), "15"))
	require.NoError(e, err)
	e.second()
	t := e.newTofu("")
	c := &coder{soakDriver: &soakDriver{env: e}, random: rand.New(rand.NewPCG(seed, 0))}
	c.removeGuests(admin.Prefix + "-") // of an interrupted run on held hosts
	for i := range c.workspaces {
		c.workspaces[i] = &workspace{name: fmt.Sprint(admin.Prefix, "-w", i)}
		t.must("workspace new " + c.workspaces[i].name)
	}
	all, tally := coderSteps(), map[string]int{}
	for n := 1; n <= steps; {
		w := c.workspaces[c.random.IntN(2)]
		if len(w.guests) == 0 {
			w.volume = &codedDisk{size: 4}
			w.volumeVG = cluster.VG
			c.addGuest(w, c.newName(w)).disks[volumeLabel] = w.volume
			c.apply(w, "", "")
		}
		g, step := w.guests[c.random.IntN(len(w.guests))], all[c.random.IntN(len(all))]
		e.Logf("seed %d, step %d: %s %s", seed, n, step.name, g.actual)
		if step.run(c, w, g) {
			tally[step.name]++
			n++
			c.check()
		}
	}
	for _, w := range c.workspaces {
		if len(w.guests) > 0 {
			c.destroy(w, w.guests[0])
		}
	}
	e.Logf("%d steps: %v", steps, tally)
}

func (c *coder) newName(w *workspace) string {
	c.serial++
	return fmt.Sprint(w.name, "-", c.serial)
}

func (c *coder) coin() bool { return c.random.IntN(2) == 0 }

func (c *coder) anyLabel(g *codedGuest) string {
	return slices.Sorted(maps.Keys(g.disks))[c.random.IntN(len(g.disks))]
}

func otherVG(vg string) string {
	return map[string]string{cluster.VG: cluster.Second, cluster.Second: cluster.VG}[vg]
}

func (c *coder) addGuest(w *workspace, name string) *codedGuest {
	g := &codedGuest{name: name, vg: cluster.VG, disks: map[string]*codedDisk{systemLabel: {size: 4}, "data": {size: 4}}}
	w.guests = append(w.guests, g)
	return g
}

func (c *coder) edit(w *workspace, g *codedGuest) bool {
	edits := []string{"disk", "disk", "disk", "grow", "vg", "volume vg", "volume", "volume", "name", "running", "seed"}
	what := edits[c.random.IntN(len(edits))]
	c.Log("edit:", what)
	switch what {
	case "disk":
		label := []string{"data", "logs"}[c.random.IntN(2)]
		if g.disks[label] == nil {
			g.disks[label] = &codedDisk{size: 4}
			break
		}
		c.stop(g) // it has no operating system that could release a disk
		delete(g.disks, label)
	case "grow":
		g.disks[c.anyLabel(g)].size += 4
	case "vg":
		g.vg = otherVG(g.vg)
	case "volume vg":
		w.volumeVG = otherVG(w.volumeVG)
	case "volume":
		c.passVolume(w, g)
	case "name":
		former := g.name
		g.name = c.newName(w)
		if len(w.guests) == 1 && c.coin() {
			c.apply(w, "", "")
			c.addGuest(w, former)
		}
	case "running":
		g.running = !g.running
	case "seed":
		g.seed++
	}
	c.apply(w, "", "")
	return true
}

// passVolume takes the volume from its guest, and gives it to g unless that had it.
func (c *coder) passVolume(w *workspace, g *codedGuest) {
	had := g.disks[volumeLabel] != nil
	for _, other := range w.guests {
		if other.disks[volumeLabel] == nil {
			continue
		}
		c.stop(other)
		for len(other.snapshots) > 0 {
			c.merge(w, other)
		}
		delete(other.disks, volumeLabel)
	}
	if !had {
		g.disks[volumeLabel] = w.volume
	}
}

func (c *coder) loseState(w *workspace, _ *codedGuest) bool {
	c.must(c.b, "rm "+w.stateFile())
	imports := fmt.Sprintf("import {\nto = virtlvm_volume.v\nid = \"%s/%s-v\"\n}\n", w.volumeVG, w.name)
	for i, g := range w.guests {
		imports += fmt.Sprintf("import {\nto = virtlvm_guest.g%d\nid = %q\n}\n", i, g.actual)
	}
	c.apply(w, imports, "")
	return true
}

func (c *coder) misspell(w *workspace, g *codedGuest) bool {
	if g.disks["data"] == nil {
		return false
	}
	c.fails(w, strings.ReplaceAll(w.config(), "\ndata = ", "\ndate = "), "plan", `write "data" = {`)
	return true
}

// intrude applies the configuration of a workspace in another one.
func (c *coder) intrude(w *workspace, _ *codedGuest) bool {
	if slices.ContainsFunc(w.guests, func(g *codedGuest) bool { return g.name != g.actual }) {
		return false
	}
	other := &workspace{name: "default"}
	c.fails(other, w.config(), "apply -auto-approve", "already exists; import it")
	c.succeeds(other, w.config(), "destroy -auto-approve")
	return true
}

func (c *coder) replace(w *workspace, g *codedGuest) bool {
	c.stop(g)
	for label, d := range g.disks {
		if label != volumeLabel {
			g.disks[label] = &codedDisk{size: d.size}
		}
	}
	g.snapshots = nil
	g.backup = nil
	c.apply(w, "", fmt.Sprint("-replace virtlvm_guest.g", slices.Index(w.guests, g)))
	return true
}

// destroy must leave nothing but a disk that was attached by hand, with its newest data.
func (c *coder) destroy(w *workspace, g *codedGuest) bool {
	for _, g := range w.guests {
		c.stop(g)
	}
	name, manual := cluster.VG+"/"+c.newName(w), &codedDisk{size: 4}
	c.must(c.b, fmt.Sprintf("virtlvm volume create %s --size 4M && virtlvm guest attach %s %[1]s --target vdz", name, g.actual))
	if c.coin() {
		c.snapshot(w, g)
	}
	c.Observe()
	c.verify(g, "vdz", manual)
	c.succeeds(w, w.config(), "destroy -auto-approve")
	left := slices.Sorted(maps.Keys(c.Observe().Volumes))
	require.Equal(c, []string{name}, slices.DeleteFunc(left, func(v string) bool { return !strings.Contains(v, w.name) }))
	blocks, err := c.state.Blocks(admin.Disk{Layers: []admin.Layer{{Volume: name, Format: "raw"}}})
	require.NoError(c, err)
	require.Equal(c, manual.mark+string(manual.version), blocks[:3])
	c.must(c.b, "virtlvm volume delete --yes "+name)
	w.guests = nil
	return true
}

func (c *coder) writeAny(_ *workspace, g *codedGuest) bool {
	d := g.disks[c.anyLabel(g)]
	c.write(g, c.targetOf(g, d), d)
	return true
}

func (g *codedGuest) saved() savedDisks {
	all := savedDisks{}
	for _, d := range g.disks {
		all[d] = d.version
	}
	return all
}

// returnTo takes the model back to a snapshot or backup, and has OpenTofu attach the disks that this lacks.
func (c *coder) returnTo(w *workspace, g *codedGuest, saved savedDisks) {
	complete := true
	for _, d := range g.disks {
		d.version = cmp.Or(saved[d], d.version)
		complete = complete && saved[d] != 0
	}
	if !complete {
		c.apply(w, "", "")
	}
}

func (c *coder) snapshot(_ *workspace, g *codedGuest) bool {
	if len(g.snapshots) == 2 {
		return false
	}
	g.snapshots = append(g.snapshots, g.saved())
	c.must(c.b, fmt.Sprintf("virtlvm snapshot create %s s%d", g.actual, len(g.snapshots)))
	return true
}

func (c *coder) merge(_ *workspace, g *codedGuest) bool {
	if len(g.snapshots) == 0 {
		return false
	}
	c.must(c.b, fmt.Sprintf("virtlvm snapshot delete --yes %s s%d", g.actual, len(g.snapshots)))
	g.snapshots = g.snapshots[:len(g.snapshots)-1]
	return true
}

func (c *coder) revert(w *workspace, g *codedGuest) bool {
	if len(g.snapshots) == 0 {
		return false
	}
	c.stop(g)
	c.must(c.b, fmt.Sprintf("virtlvm snapshot revert --yes %s s%d", g.actual, len(g.snapshots)))
	c.returnTo(w, g, g.snapshots[len(g.snapshots)-1])
	return true
}

// move does not apply if an earlier one has left a volume of that name.
func (c *coder) move(_ *workspace, g *codedGuest) bool {
	dom, _ := c.domain(g)
	d := dom.Disk(c.targetOf(g, g.disks[c.anyLabel(g)]))
	vg, _, _ := strings.Cut(d.Layers[0].Volume, "/")
	err := c.Run(c.b.Name, "", "virtlvm", "guest", "move", g.actual, "--disk", d.Target, "--to-vg", otherVG(vg))
	if err != nil {
		require.ErrorContains(c, err, "already exists")
	}
	return err == nil
}

func (g *codedGuest) backupDir() string { return cluster.SharedDir + "/tf-backups/" + g.uuid }

func (c *coder) backup(_ *workspace, g *codedGuest) bool {
	c.must(c.b, fmt.Sprintf("mkdir -p %s && virtlvm backup create %s --to-dir %[1]s", g.backupDir(), g.actual))
	g.backup = g.saved()
	return true
}

// restore then deletes by hand the restored disks that are no longer configured.
func (c *coder) restore(w *workspace, g *codedGuest) bool {
	const seedTarget = "vdb"
	if g.backup == nil {
		return false
	}
	c.stop(g)
	c.must(c.b, "virtlvm backup restore "+g.actual+" --dir "+g.backupDir())
	c.Observe()
	dom, _ := c.domain(g)
	for target, blocks := range c.contents(g) {
		configured := slices.ContainsFunc(slices.Collect(maps.Values(g.disks)), func(d *codedDisk) bool { return d.mark == blocks[:2] })
		if !configured && target != seedTarget {
			c.must(c.b, fmt.Sprintf("virtlvm guest detach %s %s && virtlvm volume delete --yes %[2]s", g.actual, dom.Disk(target).Layers[0].Volume))
		}
	}
	c.returnTo(w, g, g.backup)
	return true
}

func (c *coder) rename(w *workspace, g *codedGuest) bool {
	c.stop(g)
	name := c.newName(w)
	c.must(c.b, "virtlvm guest rename "+g.actual+" "+name)
	g.actual = name
	return true
}

func (c *coder) start(_ *workspace, g *codedGuest) bool {
	if _, host := c.domain(g); host != "" {
		return false
	}
	c.must(c.b, "virtlvm guest start "+g.actual)
	return true
}
