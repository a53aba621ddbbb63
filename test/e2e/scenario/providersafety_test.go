//go:build e2e

package scenario

import (
	"bytes"
	"fmt"
	"os"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
)

const stoppedOnSAN = "vg = \"vg_san\"\nrunning = false"

func dataVolume() string {
	return hclBlock("virtlvm_volume", "d", `name = "tf-data"`, `vg = "vg_san" # of d`, `size = "8M"`)
}

// destroyAll requires that no volume is left.
func (t *tofu) destroyAll() {
	t.must("destroy -auto-approve")
	assert.Empty(t.e, t.e.must(t.e.a, "lvs --noheadings -o lv_name | grep tf- || true"))
}

// pattern writes or reads data on a disk of the stopped guest tf-db.
func (t *tofu) pattern(verb, target, format string, value int) {
	t.e.must(t.e.a, fmt.Sprintf(`d=$(virsh domblklist tf-db | awk '$1 == "%s" { print $2 }')
virtlvm run $d -- qemu-io -t none -f %s -c '%s -q -P %d 1M 4k' $d`, target, format, verb, value))
}

// providerPlans checks that a plan fails where apply would, and replaces only what it must.
func providerPlans(e *env) {
	e.must(e.a, "truncate -s 16M "+cluster.SharedDir+"/tf-large.raw")
	policy := hclBlock("virtlvm_backup_policy", "p", `name = "tf-p"`, `dir = "`+cluster.SharedDir+`"`, `schedule = "never"`)
	large := hclBlock("virtlvm_volume", "large", `name = "tf-large"`, `vg = "vg_san"`, "template = true",
		`source = "`+cluster.SharedDir+`/tf-large.raw"`)
	t := e.newTofu(dataVolume() + policy + hclGuest("g", "tf-db", stoppedOnSAN, `disk_size = "8M"`, "protect = true", "address_timeout = 0",
		`cloud_init = { user_data = "#!/bin/first" }`, `disks = { logs = { size = "4M" } }`, `timeouts { update = "1h" }`))
	t.apply()
	t.refuses("plan -replace virtlvm_guest.g", "is protected")
	t.refuses("plan", "without control characters", "protect = true", `description = "a\r\nb"`)
	t.must("workspace new staging")
	t.refuses("apply -auto-approve -target virtlvm_backup_policy.p", "policy tf-p already exists; import it")
	t.must("workspace select default")

	t.write(t.config + hclBlock("terraform_data", "x", `input = { on = true, net = "default", disk = { size = "4M" } }`))
	t.edit("protect = true", "os = \"linux\"\nmachine = \"q35\"\nuefi = false\ncloud_init_update = \"in_place\"",
		"# of d", "\nformat = \"raw\"",
		"running = false", "running = terraform_data.x.output.on", "[]", "[{ network = terraform_data.x.output.net }]",
		`logs = { size = "4M" }`, "logs = terraform_data.x.output.disk")
	assert.Contains(e, t.apply(), "1 added, 2 changed, 0 destroyed")

	t.edit("first", "second")
	t.write(t.config + `data "virtlvm_guest" "g" { name = "tf-db" }
data "virtlvm_volume" "d" {
  name = "tf-data"
  vg   = "vg_san"
}
output "facts" { value = "${data.virtlvm_guest.g.disks.vda.size} ${data.virtlvm_volume.d.owner}" }
`)
	assert.Regexp(e, `(?s)SSH host keys.*1 changed, 0 destroyed.*"8M none"`, t.apply())
	e.must(e.runners("tf-db")[0], "dd if=/dev/vg_san/tf-db-vdb iflag=direct bs=1M status=none | grep -ac /bin/second")
	e.step(e.a, "echo '#!/bin/manual' >/tmp/tf-seed && virtlvm guest set tf-db --user-data /tmp/tf-seed")
	assert.Regexp(e, `(?s)differs from cloud_init.*1 changed, 0 destroyed`, t.apply())
	e.must(e.runners("tf-db")[0], "dd if=/dev/vg_san/tf-db-vdb iflag=direct bs=1M status=none | grep -ac /bin/second")
	t.refuses("apply -auto-approve", "the timeout of 1ns has passed", `"1h"`, `"1ns"`)
	t.refuses("plan", "specify at least that as disk_size", `"`+blankImage+`"`, "virtlvm_volume.large.id", policy, policy+large)
	t.edit(`disk_size = "8M"`, `disk_size = "4M"`)
	t.refuses("plan", "would shrink")
	t.must("plan -destroy -refresh=false")
	t.edit(`disk_size = "4M"`, `disk_size = "8M"`)
	t.destroyAll()
}

// providerDisks follows a disk of a guest and an independent one through an import, a revert, a restore and a move.
func providerDisks(e *env) {
	const disks = `disks = { data = { volume = virtlvm_volume.d.id }, logs = { size = "4M" } }`
	e.second()
	t := e.newTofu(dataVolume() + hclGuest("g", "tf-db", stoppedOnSAN, "disks = {}"))
	t.must("apply -auto-approve")
	t.must("state rm virtlvm_guest.g")
	t.refuses("apply -auto-approve", "already exists; import it")
	t.must("import virtlvm_guest.g tf-db")
	e.step(e.a, "virtlvm snapshot create tf-db before")
	t.edit("disks = {}", disks)
	t.apply()
	t.pattern("write", "vdb", "raw", 1)
	t.pattern("write", "vdc", "qcow2", 2)
	e.step(e.a, "virtlvm snapshot revert tf-db before --yes")
	t.apply()
	t.refuses("plan", "can be attached only once", dataVolume(), dataVolume()+hclGuest("h", "tf-other", stoppedOnSAN, disks))

	t.must("state rm virtlvm_guest.g")
	t.must("import virtlvm_guest.g tf-db")
	t.refuses("plan", `add "logs" = { size = "4M" } to disks`, `, logs = { size = "4M" }`, "")
	t.apply()
	t.pattern("read", "vdc", "qcow2", 2)

	dir := e.must(e.a, "d=$(mktemp -dp "+cluster.SharedDir+") && chmod 755 $d && echo $d")
	e.step(e.a, "virtlvm backup create tf-db --to-dir "+dir)
	t.pattern("write", "vdb", "raw", 3)
	e.step(e.a, "virtlvm backup restore tf-db --dir "+dir+" && virtlvm volume delete vg_san/tf-data --yes && virtlvm snapshot create tf-db")
	t.settled()
	t.refuses("plan", "is part of the guest's snapshots", "data = { volume = virtlvm_volume.d.id }, ", "")
	t.edit(`"8M"`, `"12M"`, `"vg_san" # of d`, `"`+cluster.Second+`"`)
	t.apply()
	t.must("apply -auto-approve -replace virtlvm_guest.g")
	t.pattern("read", "vdb", "raw", 1)

	e.must(e.b, "export SUDO_USER=alice VIRTLVM_HOST=unix:///missing,root@kvm-a; virtlvm inventory && "+
		"virtlvm volume resize vg_san/tf-db-vda --size 8M && ! virtlvm volume delete vg_san/tf-db-vda --plan")
	e.until(e.a, `virtlvm audit --guest tf-db --user alice | grep -E 'alice@kvm-b from [0-9].*volume.resize'`)
	assert.Contains(e, e.must(e.a, "virtlvm audit --guest tf-db"), "volume.delete (dry run)")
	t.destroyAll()
}

// providerEarlierRelease runs the provider of the previous release, and then gives its state to this one.
func providerEarlierRelease(e *env) {
	if os.Getenv("E2E_OLD_PROVIDER") == "" {
		e.Fatal("E2E_OLD_PROVIDER is not set; use test/e2e/run.sh, which builds the provider of the previous release")
	}
	const program = "$(find /usr/share/terraform/plugins -name 'terraform-provider-virtlvm*')"
	e.second()
	t := e.newTofu(dataVolume() + hclGuest("g", "tf-db", stoppedOnSAN, `cloud_init = { user_data = "#!/bin/true" }`,
		`disks = { data = { volume = virtlvm_volume.d.id }, logs = { size = "4M" }, spare = { size = "4M" } }`))
	e.upload(e.b, os.Getenv("E2E_OLD_PROVIDER"), "cp "+program+" /root/provider && rm /root/tofu/.terraform.lock.hcl && cat >"+program)
	t.must("init")
	t.apply()
	t.destroyAll()
	t.apply()
	t.edit(`"8M"`, `"12M"`, `, spare = { size = "4M" }`, "")
	t.apply()
	e.step(e.a, "virtlvm snapshot create tf-db")
	t.pattern("write", "vdc", "qcow2", 1)
	oldProgram, err := os.ReadFile(os.Getenv("E2E_OLD_PROVIDER"))
	require.NoError(e, err)
	if !bytes.Contains(oldProgram, []byte(model.TagDisk)) { // the daemon of that release has stored no identities
		e.must(e.a, `lvs --noheadings -o lv_full_name,lv_tags | sed -nE 's/^ *(\S+tf-\S+) .*(virtlvm-disk=[^, ]*).*/--deltag \2 \1/p' |
xargs -L1 lvchange`)
	}
	t.settled()

	e.must(e.b, "mv /root/provider "+program+" && rm /root/tofu/.terraform.lock.hcl")
	t.must("init")
	t.settled()
	t.must("plan -detailed-exitcode -refresh=false")
	e.step(e.a, "virtlvm guest move tf-db --to-vg "+cluster.Second)
	t.settled()
	t.must("apply -auto-approve -replace virtlvm_guest.g")
	t.pattern("read", "vdc", "raw", 1)
	t.destroyAll()
}
