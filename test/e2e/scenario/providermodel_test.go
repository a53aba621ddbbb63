//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/e2e/cluster"
)

// codedDisk is the model of a disk. The test recognizes it by its data alone.
type codedDisk struct {
	mark    string // its first two blocks; empty until it exists
	version byte   // its third block
	size    int    // MiB
}

// savedDisks are the versions in a snapshot or backup.
type savedDisks map[*codedDisk]byte

// codedGuest is the model of a virtlvm_guest.
type codedGuest struct {
	name, actual string // in the configuration, and in the cluster
	uuid, vg     string
	running      bool
	seed         int
	disks        map[string]*codedDisk // by label, or systemLabel
	snapshots    []savedDisks          // named after their indexes
	backup       savedDisks
}

const (
	systemLabel = ""
	volumeLabel = "volume"
)

// workspace is the model of a state, with up to two guests and a virtlvm_volume that passes between them.
type workspace struct {
	name     string // begins the names of all its objects
	guests   []*codedGuest
	volume   *codedDisk
	volumeVG string
}

func (w *workspace) config() string {
	text := hclBlock("virtlvm_volume", "v", fmt.Sprintf("name = \"%s-v\"\nvg = %q\nsize = \"%dM\"", w.name, w.volumeVG, w.volume.size))
	for i, g := range w.guests {
		disks := ""
		for label, d := range g.disks {
			if label == volumeLabel {
				disks += label + " = { volume = virtlvm_volume.v.id }\n"
			} else if label != systemLabel {
				disks += fmt.Sprintf("%s = { size = \"%dM\" }\n", label, d.size)
			}
		}
		text += hclGuest(fmt.Sprint("g", i), g.name, fmt.Sprintf(`vg = %q
running = %t
disk_size = "%dM"
cloud_init = { user_data = "#!/bin/echo %d" }
cloud_init_update = "in_place"
disks = {%s}`, g.vg, g.running, g.disks[systemLabel].size, g.seed, "\n"+disks))
	}
	return text
}

// coder edits configurations, applies them, and changes the guests by hand.
type coder struct {
	*soakDriver
	random     *rand.Rand
	workspaces [2]*workspace
	serial     int
	marks      int
}

// tofu runs OpenTofu on kvm-b with a configuration.
func (c *coder) tofu(w *workspace, config, args string) cluster.Result {
	r, err := c.b.RunInput(c.ctx, "cat >/root/tofu/main.tf; export TF_WORKSPACE="+w.name+"; "+tofuCommand(args),
		strings.NewReader(tofuRequirements+config))
	require.NoError(c, err)
	return r
}

func (c *coder) succeeds(w *workspace, config, args string) {
	r := c.tofu(w, config, args)
	require.Zero(c, r.Exit, "tofu %s\n%s\n%s", args, config, r.Output())
}

func (c *coder) fails(w *workspace, config, args, reason string) {
	r := c.tofu(w, config, args)
	require.Equal(c, 1, r.Exit, r.Output())
	require.Contains(c, strings.Join(strings.Fields(r.Output()), " "), reason)
}

// apply requires an empty plan afterwards, and each disk with its data at the target that the state names.
func (c *coder) apply(w *workspace, more, args string) {
	for _, g := range w.guests {
		if !g.running || g.name != g.actual {
			c.stop(g) // it has no operating system that could shut down
		}
	}
	c.succeeds(w, w.config()+more, "apply -auto-approve "+args)
	c.succeeds(w, w.config(), "plan -detailed-exitcode")
	var state struct {
		Resources []struct {
			Instances []struct {
				Attributes struct {
					ID     string
					Target string `json:"disk_target"`
					Disks  map[string]struct{ Target string }
				}
			}
		}
	}
	require.NoError(c, json.Unmarshal([]byte(c.must(c.b, "cat "+w.stateFile())), &state))
	c.Observe()
	for i, g := range w.guests {
		stored := state.Resources[i].Instances[0].Attributes
		stored.Disks[systemLabel] = struct{ Target string }{stored.Target}
		g.actual = g.name
		g.uuid = stored.ID
		for _, label := range slices.Sorted(maps.Keys(g.disks)) {
			c.verify(g, stored.Disks[label].Target, g.disks[label])
		}
	}
}

func (w *workspace) stateFile() string {
	return "/root/tofu/terraform.tfstate.d/" + w.name + "/terraform.tfstate"
}

// verify checks the size and data of a disk, or marks a new one.
func (c *coder) verify(g *codedGuest, target string, d *codedDisk) {
	blocks := c.contents(g)[target]
	require.Len(c, blocks, d.size, "the size of %s of %s", target, g.actual)
	if d.mark != "" {
		require.Equal(c, d.mark+string(d.version), blocks[:3], "the data of %s of %s", target, g.actual)
		return
	}
	c.marks++
	d.mark = string([]byte{byte('A' + c.marks/60%60), byte('A' + c.marks%60)})
	c.write(g, target, d)
}

// domain returns a guest as last observed, and its host if it runs.
func (c *coder) domain(g *codedGuest) (dom admin.Domain, host string) {
	named := func(dom admin.Domain) bool { return dom.Name == g.actual }
	for name, h := range c.state.Hosts {
		if i := slices.IndexFunc(h.Running, named); i >= 0 {
			return h.Running[i], name
		}
	}
	defined := c.state.Hosts[c.b.Name].Defined
	if i := slices.IndexFunc(defined, named); i >= 0 {
		dom = defined[i]
	}
	return dom, ""
}

// contents returns the blocks of a guest's disks, by target.
func (c *coder) contents(g *codedGuest) map[string]string {
	dom, _ := c.domain(g)
	all := map[string]string{}
	for _, d := range dom.Disks {
		blocks, err := c.state.Blocks(d)
		require.NoError(c, err)
		all[d.Target] = blocks
	}
	return all
}

// targetOf requires that a guest has the present data of a disk.
func (c *coder) targetOf(g *codedGuest, d *codedDisk) string {
	all := c.contents(g)
	for target, blocks := range all {
		if strings.HasPrefix(blocks, d.mark+string(d.version)) {
			return target
		}
	}
	c.Fatalf("%s has lost the disk with %s%c: %v", g.actual, d.mark, d.version, all)
	return ""
}

// write gives a disk another version.
func (c *coder) write(g *codedGuest, target string, d *codedDisk) {
	c.serial++
	d.version = byte('A' + c.serial%60)
	dom, host := c.domain(g)
	drive := dom.Disk(target)
	offline := fmt.Sprintf("virtlvm run %s -- qemu-io -t none -f %s /dev/%[1]s", drive.Layers[0].Volume, drive.Layers[0].Format)
	var live []string
	for n, value := range append([]byte(d.mark), d.version) {
		offline += fmt.Sprintf(" -c 'write -q -P %d %d %d'", value, admin.BlockOffset(n), admin.BlockSize)
		live = append(live, cluster.WriteCommands(g.actual, drive.Bus, drive.Alias, value, admin.BlockOffset(n), admin.BlockSize))
	}
	if host == "" {
		c.must(c.b, offline)
		return
	}
	require.NoError(c, c.host(host).WriteDevice(c.ctx, live...))
}

func (c *coder) stop(g *codedGuest) {
	if _, host := c.domain(g); host != "" {
		c.must(c.b, "virtlvm guest stop --force "+g.actual)
		c.Observe()
	}
}

// check requires that every guest has the data of its configured disks, and shares none.
func (c *coder) check() {
	c.Observe()
	writers := map[string]string{}
	for _, g := range slices.Concat(c.workspaces[0].guests, c.workspaces[1].guests) {
		for _, d := range g.disks {
			c.targetOf(g, d)
		}
		dom, _ := c.domain(g)
		for _, d := range dom.Disks {
			require.NotContains(c, writers, d.Layers[0].Volume, "%s shares a disk", g.actual)
			writers[d.Layers[0].Volume] = g.actual
		}
	}
}
