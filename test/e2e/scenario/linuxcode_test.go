//go:build e2e

package scenario

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLinuxCode(t *testing.T) {
	if suite.cluster.Profile.Container {
		minutes.run(t, scenario{"as_code", linuxAsCode, true})
	}
}

const linuxConfig = `
resource "virtlvm_volume" "debian" {
  name     = "debian"
  vg       = "vg_san"
  source   = "/srv/debian.qcow2"
  template = true
}
resource "virtlvm_guest" "web" {
  count           = 3
  name            = "web${count.index}"
  image           = virtlvm_volume.debian.id
  linked          = true
  memory          = "384M"
  disk_size       = "3G"
  tags            = ["web"]
  ha              = {}
  address_timeout = 900
  cloud_init      = { ssh_keys = [split("\n", file("` + linuxKey + `"))[0]] }
}
output "addresses" { value = virtlvm_guest.web[*].addresses[0] }
`

// linuxAsCode runs the example of the manual with three guests, through a migration, a snapshot and a power cut.
func linuxAsCode(e *env) {
	before := e.volumeNames()
	e.cloudFile(e.a, "debian.qcow2")
	t := e.newTofu(linuxConfig)
	assert.Regexp(e, `(?s)addresses = \[(\s+"10\.78\.0\.\d+",){3}`, t.apply())
	for _, name := range []string{"web0", "web1", "web2"} {
		e.linux(name).ready().must("sync") // its new host keys must survive the power cut
	}
	assert.Regexp(e, `(?s)(web\d \| CHANGED.*){3}`, e.ansible("tag_web", "hostname"))

	migrated := e.linux("web0")
	e.step(e.b, asAlice("virtlvm guest migrate web0 --to-host "+e.hosts[2-migrated.host.ID].Name))
	e.step(e.b, "virtlvm snapshot create web1")
	if e.linux("web2").host != e.a {
		e.step(e.b, "virtlvm guest migrate web2 --to-host kvm-a")
	}
	require.NoError(e, e.a.Kill())
	for _, name := range []string{"web0", "web1", "web2"} {
		e.linux(name).awaitOn(e.b)
	}
	t.settled()

	e.boot(e.a)
	require.NoError(e, e.a.StartLockspace(e.ctx))
	g := e.linux("web1").ready()
	boot := g.bootID()
	t.edit(`"384M"`, `"512M"`, `"3G"`, `"4G"`)
	assert.Contains(e, t.apply(), "0 added, 3 changed, 0 destroyed")
	assert.Equal(e, boot, g.bootID())
	assert.Equal(e, "4294967296", g.must("blockdev --getsize64 /dev/vda"))
	assert.Regexp(e, `alice +kvm-b +guest.migrate +web0 +succeeded`, e.step(e.a, "virtlvm audit --user alice"))

	t.edit("linked ", "allow_reboot = count.index == 1\nlinked ")
	assert.Contains(e, t.apply(), "0 added, 1 changed, 0 destroyed")
	assert.NotEqual(e, boot, e.linux("web1").ready().bootID())
	assert.Regexp(e, `Max memory: +524288 KiB`, e.must(e.runner("web1"), "virsh dominfo web1"))

	t.must("destroy -auto-approve")
	assert.Subset(e, append(before, clusterRecord), e.volumeNames())
}

// ansible runs a command in a group of the packaged inventory. Each guest is reachable only through its host.
func (e *env) ansible(group, command string) string {
	ssh := map[string]string{}
	for _, h := range e.hosts {
		ssh[h.Name] = h.SSH()
	}
	dir := e.TempDir()
	inventory, key := filepath.Join(dir, "inventory"), filepath.Join(dir, "key")
	require.NoError(e, os.WriteFile(inventory, []byte("#!/bin/sh\nexec "+e.b.SSH()+" /usr/share/virtlvm/ansible/inventory --list\n"), 0o700))
	require.NoError(e, os.WriteFile(key, []byte(e.must(e.b, "cat /root/.ssh/id_ed25519")+"\n"), 0o600))
	variables, err := json.Marshal(map[string]any{"through": ssh, "ansible_user": "root", "ansible_ssh_args": strings.Join([]string{
		"-F none -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i", key, "-o 'ProxyCommand={{ through[virtlvm_host] }} -W %h:%p'",
	}, " ")})
	require.NoError(e, err)
	ansible := exec.CommandContext(e.ctx, "ansible", "-i", inventory, "-e", string(variables), "-T", "120", "-m", "raw", "-a", command, group)
	ansible.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	out, err := ansible.CombinedOutput()
	e.Logf("%s", out)
	require.NoError(e, err)
	return string(out)
}
