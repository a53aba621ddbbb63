//go:build e2e

package scenario

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// upgradeCommands upgrades a host while commands of the old release are in progress. Their jobs are suspended, so that
// the new daemon finds each of them running, and must finish it from the old plan, job directory and tags.
func upgradeCommands(e *env) {
	defer e.unmake("up-src", "up-copy", "up-old", "up-disk", "up-import", "up-clone-vda", "up-cancelled")
	defer e.must(e.a, "rm -f /root/up.raw")
	defer e.removeGuests("up-")
	upgrade := e.installOld()
	defer upgrade()
	e.must(e.a, "head -c 32M /dev/urandom >/root/up.raw && for lv in up-src up-old up-disk; do "+
		"lvcreate -qq -y -aey -L 32M -n $lv vg_san && dd if=/root/up.raw of=/dev/vg_san/$lv bs=1M oflag=direct status=none && lvchange -an vg_san/$lv; done")
	const cancelled = "volume copy vg_san/up-src vg_san/up-cancelled --shared --bandwidth 1"
	outputs := map[string]string{ // by command, in the syntax of the first release
		"volume copy vg_san/up-src vg_san/up-copy --shared --bandwidth 1": "up-copy",
		"volume erase vg_san/up-old --throttle 1":                         "up-old",
		cancelled: "",
	}
	if strings.Contains(e.must(e.a, "virtlvm volume --help"), "import") { // not in 0.1.0-dev-595
		e.define(disk("up-guest", cluster.Volume{Name: "up-disk"}), e.a)
		outputs["volume import /root/up.raw vg_san/up-import --bandwidth 1"] = "up-import"
		outputs["guest clone up-guest up-clone --bandwidth 1"] = "up-clone-vda"
	}
	var jobs []string
	ids := map[string]int64{}
	for command := range outputs {
		var c api.Command
		require.NoError(e, e.a.Ask(e.ctx, &c, append(strings.Fields(command), "--detach")...))
		ids[command] = c.ID
		job := fmt.Sprintf("virtlvm-job-%s-%d.service", c.Origin, c.Sequence)
		e.await(e.a, "systemctl freeze "+job)
		jobs = append(jobs, job)
	}

	upgrade()
	for command, id := range ids {
		var c api.Command
		require.NoError(e, e.a.Ask(e.ctx, &c, "command", "show", fmt.Sprint(id)))
		require.Zero(e, c.Finished, command)
	}
	e.must(e.a, "systemctl thaw "+strings.Join(jobs, " "))
	e.must(e.a, fmt.Sprintf("virtlvm command cancel %[1]d; ! virtlvm command watch %[1]d && ! lvs vg_san/up-cancelled", ids[cancelled]))
	delete(outputs, cancelled)
	for command, lv := range outputs {
		e.Log(e.must(e.a, fmt.Sprint("virtlvm command watch ", ids[command])))
		want := "/root/up.raw"
		if lv == "up-old" {
			want = "/dev/zero"
		}
		e.must(e.a, fmt.Sprintf("lvchange -aey vg_san/%[1]s && cmp -n 32M %[2]s /dev/vg_san/%[1]s && lvchange -an vg_san/%[1]s", lv, want))
		require.NotContains(e, e.tags(cluster.Volume{Name: lv}), "incomplete")
	}
	if len(outputs) > 2 {
		e.start(e.a, "up-clone")
	}
}

// upgradeGuests upgrades a host with a linked guest and a backup policy that the old release has created.
func upgradeGuests(e *env) {
	const dir = cluster.SharedDir + "/up"
	const backups = "ls " + dir + "/up-linked/*.manifest.json"
	defer e.removeGuests("up-")
	defer e.must(e.a, "rm -rf /root/up.raw /root/up.old "+dir)
	upgrade := e.installOld()
	defer upgrade()
	if !strings.Contains(e.must(e.a, "virtlvm backup --help || true"), "policy") {
		e.Skip("the old release has neither policies nor linked guests")
	}
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/up.raw", cluster.BootSector()))
	e.step(e.a, `set -e; mkdir -p `+dir+`; truncate -s 16M /root/up.raw; qemu-io -f raw -c 'write -q -P 7 8M 1M' /root/up.raw
virtlvm volume import /root/up.raw vg_san/up-base --format raw --thin; virtlvm volume template vg_san/up-base
virtlvm guest create up-linked --linked --memory 64M --network none --image vg_san/up-base
virtlvm backup policy set up --dir `+dir+` --guests up-linked --schedule minutely`)
	defer e.must(e.a, "virtlvm backup policy delete up || true")
	first := strings.TrimSuffix(path.Base(strings.Fields(e.await(e.a, "sleep 5; "+backups))[0]), ".manifest.json")
	require.NotContains(e, e.step(e.b, "virtlvm alarm list || true"), "host/kvm-a", "an older peer is not a failed one")
	compresses := e.daemonVersion(e.a).Has("compressed-backups")
	compression := "compress: +none"
	if compresses {
		compression = regexp.MustCompile(`compress: +\S+`).FindString(e.must(e.a, "virtlvm backup policy show up"))
		compression = strings.Join(strings.Fields(compression), " +")
		require.NotEmpty(e, compression)
	}
	e.must(e.a, "cp /proc/$(systemctl show -P MainPID virtlvmd)/exe /root/up.old")

	upgrade()
	require.Regexp(e, `(?s)`+dir+`.*`+compression, e.step(e.a, "virtlvm backup policy show up"))
	before := len(strings.Fields(e.must(e.a, backups)))
	e.await(e.a, fmt.Sprintf("sleep 5; test $(%s | wc -l) -gt %d", backups, before))
	e.step(e.a, "virtlvm backup policy delete up && virtlvm guest start up-linked --on kvm-a && virtlvm guest migrate up-linked kvm-b && virtlvm guest stop up-linked --force")

	// The chain continues with a compressed increment, and the prune of a release that cannot read it leaves all of it alone.
	e.must(e.a, "virtlvm guest start up-linked --on kvm-a && virtlvm guest stop up-linked --force")
	require.Contains(e, e.step(e.a, "virtlvm backup create up-linked --compress --to-dir "+dir), "incremental")
	if !compresses {
		latest := e.must(e.a, "virtlvm backup create up-linked --full --to-dir "+dir+" >/dev/null && "+backups+" | tail -n 1")
		e.step(e.a, `/root/up.old -job-step prune-backups '{"dir": "`+dir+`/up-linked", "keep": 1}'`)
		e.must(e.a, "virtlvm backup delete up-linked --dir "+dir+" "+strings.TrimSuffix(path.Base(latest), ".manifest.json"))
	}

	e.step(e.a, "virtlvm backup verify --dir "+dir+" && virtlvm backup restore up-linked "+first+" --dir "+dir+" --name up-restored")
	e.step(e.a, "virtlvm backup prune up-linked --keep-last 1 --dir "+dir+" && virtlvm backup restore up-linked --name up-merged")
	for _, guest := range []string{"up-linked", "up-restored", "up-merged"} {
		e.await(e.a, fmt.Sprintf("virtlvm run --guest %s -- qemu-io -r -f qcow2 -c 'read -P 7 8M 1M' %s", guest, topLayer(guest)))
	}
}

// upgradeSaved: memory that the old release has saved resumes once, with a warning if that release did not stamp it.
func upgradeSaved(e *env) {
	upgrade := e.installOld()
	defer upgrade()
	stamps := e.daemonVersion(e.a).Has("saved-memory")
	savedScenario("", func(e *env) {
		e.inImageDir(e.a, "virsh -q start image && virsh -q save image old")
		upgrade()
		e.inImageDir(e.a, "virsh -q restore old")
		status := e.must(e.a, "virtlvm status --json")
		require.Equal(e, !stamps, strings.Contains(status, "cannot be verified"), status)
		e.must(e.a, "virsh -q destroy image")
		e.refusesMemory(e.a, "old")
	})(e)
}
