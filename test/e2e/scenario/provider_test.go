//go:build e2e

package scenario

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

func TestProvider(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"plans", providerPlans, true},
		scenario{"disks", providerDisks, true},
		scenario{"in_place", providerInPlace, true},
		scenario{"earlier_release", providerEarlierRelease, true},
		scenario{"random", providerRandom, true},
		scenario{"resources", providerResources, true},
	)
}

const providerConfig = `
resource "virtlvm_volume" "base" {
  name     = "tf-base"
  vg       = "vg_san"
  source   = "` + cluster.SharedDir + `/tf.raw"
  template = true
}
resource "virtlvm_volume" "data" {
  name = "tf-data"
  vg   = "vg_san"
  size = "10M"
}
resource "virtlvm_guest" "web" {
  name            = "tf-web"
  image           = virtlvm_volume.base.id
  memory          = "64M"
  disk_size       = "16M"
  description     = "<b> & $HOME"
  tags            = ["web"]
  protect         = true
  address_timeout = 0
  cloud_init      = { user_data = "#cloud-config\npassword: s3cret\n" }
  interfaces      = [{ network = "default" }]
  disks           = { logs = { size = "8M" }, data = { volume = virtlvm_volume.data.id } }
}
resource "virtlvm_backup_policy" "nightly" {
  name       = "tf-nightly"
  dir        = "` + cluster.SharedDir + `/tf-backups/"
  tags       = ["web"]
  schedule   = "never"
  keep_daily = 7
}
`

const importConfig = `
import {
  to = virtlvm_guest.old
  id = "tf-old"
}
resource "virtlvm_guest" "old" {
  name    = "tf-old"
  running = false
}
`

// providerResources takes guests without an operating system through everything that the provider does.
func providerResources(e *env) {
	e.second()
	before := e.volumeNames()
	e.must(e.a, "cd "+cluster.SharedDir+" && head -c 4M /dev/urandom >tf.raw && mkdir -p tf-backups")
	t := e.newTofu(providerConfig)
	t.refuses("plan", "must be one of", `memory `, "os = \"plan9\"\nmemory ")
	t.refuses("plan", "nowhere", `"default"`, `"nowhere"`)
	e.interruptApply("virtlvm command list | grep guest.create")
	t.apply()
	assert.Regexp(e, `(?s)<b> & \$HOME.*tags: +web.*protected`, e.must(e.a, "virtlvm guest show tf-web"))
	e.must(e.b, `test -s /var/lib/virtlvm/log.db && ! grep -a s3cret /var/lib/virtlvm/log.db*`)

	t.refuses("plan", "would shrink", `"16M"`, `"8M"`)
	t.refuses("plan -destroy", "is protected")
	t.refuses("plan", "needs a replacement, but guest tf-web is protected", "s3cret", "other")
	t.refuses("plan", "must be stopped to be renamed", `"tf-web"`, `"tf-www"`)

	home := e.runners("tf-web")[0]
	e.step(home, "set -e; virtlvm guest migrate tf-web --to-host "+e.hosts[2-home.ID].Name+
		"; virtlvm guest move tf-web --to-vg "+cluster.Second+"; virtlvm snapshot create tf-web")
	t.settled()

	process := e.must(e.runners("tf-web")[0], "cat /run/libvirt/qemu/tf-web.pid")
	t.edit(`"64M"`, `"128M"`, `"16M"`, `"32M"`, `["web"]`, `["web", "env=prod"]`, "protect         = true", "",
		`{ network = "default" }`, `{ network = "default", model = "e1000" }, { network = "default" }`, `{ size = "8M" }`, `{ size = "12M" }`)
	assert.Regexp(e, `(?s)pending until.*0 added, 2 changed, 0 destroyed`, t.apply())
	assert.Equal(e, process, e.must(e.runners("tf-web")[0], "cat /run/libvirt/qemu/tf-web.pid"))

	e.step(e.a, `set -e; virtlvm guest stop tf-web --force; virtlvm guest create tf-old --image vg_san/tf-base --memory 64M --tag old
virtlvm volume create vg_san/tf-manual --size 8M; virtlvm guest attach tf-web vg_san/tf-manual --persistent`)
	t.write(strings.Replace(t.config, `"tf-web"`, "\"tf-www\"\nrunning = false", 1) + importConfig)
	assert.Contains(e, t.apply(), "1 imported, 0 added, 2 changed, 0 destroyed")

	e.step(e.a, `set -e; virtlvm volume create vg_san/tf-swapped --size 8M; virtlvm guest detach tf-old vda --persistent
virtlvm guest attach tf-old vg_san/tf-swapped --target vda --persistent`)
	assert.Contains(e, t.must("destroy -auto-approve"), "volume vg_san/tf-swapped is kept")
	e.step(e.a, "set -e; for lv in tf-manual tf-swapped; do virtlvm volume delete vg_san/$lv --yes; done")
	assert.Empty(e, e.must(e.a, "lvs --noheadings -o lv_name | grep tf- || true"))
	assert.Subset(e, append(before, clusterRecord), e.volumeNames())

	e.wipeSecond()
	for _, h := range e.hosts { // until its daemon has noticed, the next scenario could not name a guest
		e.until(h, "! virtlvm guest create next --pxe --vg vg_san --plan 2>&1 | grep "+cluster.Second)
	}
}

// providerInPlace changes a running guest and a grant for it. The guest must keep its process throughout.
func providerInPlace(e *env) {
	const iso = cluster.SharedDir + "/tf-"
	e.must(e.a, "for n in 1 2; do head -c 1M /dev/urandom >"+iso+"$n.iso; done")
	defer e.must(e.a, "rm "+iso+"?.iso")
	hasMedium := func(n string) {
		e.must(e.b, "cmp -n 1M "+iso+n+".iso $(virsh domblklist tf-live | awk '/tf-live-sd/ { print $2 }')")
	}
	t := e.newTofu(hclGuest("live", "tf-live", `cpus = 1`, `max_cpus = 3`, `max_memory = "448M"`, `allow_reboot = true`,
		`cdrom = "`+iso+`1.iso"`, `placement = { hosts = ["kvm-b"], apart = "tf" }`) +
		hclBlock("virtlvm_grant", "team", `group = "users"`, `tag = "tf"`, `role = "console"`))
	t.refuses("plan", "tf-nobody", `"users"`, `"tf-nobody"`)
	t.refuses("plan", "no host kvm-x", `"kvm-b"`, `"kvm-x"`)
	t.apply()
	const pid = "cat /run/libvirt/qemu/tf-live.pid"
	process := e.must(e.b, pid)
	hasMedium("1")

	t.refuses("plan", "tf-3.iso", "1.iso", "3.iso")
	t.edit("cpus = 1", "cpus = 2", `"64M"`, `"192M"`, "1.iso", "2.iso", `apart = "tf"`, `together = "tf-app"`, `"console"`, `"operator"`)
	out := t.apply()
	assert.Contains(e, out, "0 added, 2 changed, 0 destroyed")
	assert.NotContains(e, out, "rebooted")
	assert.Regexp(e, `(?s)CPU\(s\): +2\n.*Max memory: +196608 KiB`, e.must(e.b, "virsh dominfo tf-live"))
	assert.Contains(e, e.must(e.a, "virtlvm guest show tf-live"), "tf-app")
	assert.Regexp(e, `users +tf +operator`, e.must(e.a, "virtlvm access list"))
	hasMedium("2")

	e.step(e.a, "virtlvm guest set tf-live --hosts kvm-a,kvm-b && virtlvm access revoke users")
	t.edit(iso+"2.iso", "")
	assert.Contains(e, t.apply(), "1 added, 1 changed, 0 destroyed")
	assert.Empty(e, e.must(e.a, "lvs --noheadings -o lv_name | grep tf-live-sd || true"))
	assert.Equal(e, process, e.must(e.b, pid))

	t.must("state rm virtlvm_grant.team")
	t.refuses("apply -auto-approve", "already exists; import it")
	t.must("import virtlvm_grant.team users:tf")
	t.settled()
	t.must("destroy -auto-approve")
	assert.NotContains(e, e.must(e.a, "virtlvm access list"), "users")
}

// interruptApply kills OpenTofu and the provider as soon as a command succeeds on kvm-a.
func (e *env) interruptApply(reached string) {
	e.must(e.b, "systemd-run -q --unit=tofu --collect sh -c "+cluster.Quote("export HOME=/root; "+tofuCommand("apply -auto-approve")))
	e.must(e.a, "timeout 120 sh -c "+cluster.Quote("until "+reached+"; do sleep 0.05; done"))
	e.must(e.b, "systemctl kill --signal=KILL tofu; while systemctl -q is-active tofu; do sleep 0.1; done")
}
