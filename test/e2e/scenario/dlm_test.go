//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestDlm(t *testing.T) {
	if !suite.cluster.Profile.DLM {
		t.Fatal("this suite needs PROFILE=dlm")
	}
	kernel.run(t,
		scenario{"guest", dlmGuest, true},
		scenario{"volumes", dlmVolumes, true},
		scenario{"pacemaker", dlmPacemaker, true},
	)
}

func dlmGuest(e *env) {
	guest, v := e.running()
	e.refused(e.b, guest, v.Full()+" is held exclusively by kvm-a")
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	e.alone(e.b, v)
	var lock api.Lock
	require.NoError(e, e.a.Ask(e.ctx, &lock, "lock", "show", v.Full()))
	require.Equal(e, api.KnownPeers, lock.Known)
	require.Len(e, lock.Hosts, 1)
	require.Equal(e, []string{guest}, lock.Hosts[0].Guests)
	e.Log(e.must(e.a, "virtlvm host list && virtlvm lock list"))

	r, err := e.b.Run(e.ctx, "virtlvm ha enable "+guest)
	require.NoError(e, err)
	require.NotZero(e, r.Exit)
	require.Contains(e, r.Stderr, "Pacemaker")

	results := e.results(e.b)
	for id, r := range results {
		require.NotEqual(e, api.CheckFail, r.State, "%s: %s", id, r.Detail)
	}
	require.Equal(e, api.CheckPass, results["dlm.fencing"].State)
	require.Equal(e, api.CheckPass, results["dlm.names"].State)

	// A holder that does not answer is unknown, and still excludes others.
	e.must(e.b, "systemctl stop "+cluster.Units)
	e.refused(e.a, guest, "locked by another host", "kvm-b")
	e.must(e.b, "systemctl start "+cluster.Units)
	e.over(e.b, guest, v)
}

func dlmVolumes(e *env) {
	const name = cluster.VG + "/data"
	for _, command := range []string{
		"volume create " + name + " --size 16M", "volume resize " + name + " --size 24M",
		"volume copy " + name + " --to-volume " + name + "2", "volume delete --yes " + name + "2", "lock transfer " + name + " --to-host kvm-b",
	} {
		e.Log(e.must(e.a, "virtlvm "+command))
	}
	volumes, err := e.c.Volumes(e.ctx, "data")
	require.NoError(e, err)
	e.alone(e.b, volumes[0])
	e.Log(e.must(e.a, "virtlvm lock transfer "+name+" --to-host kvm-a"))
	e.alone(e.a, volumes[0])
	e.Log(e.must(e.b, "virtlvm volume delete --yes "+name))
}

// virtualDomain is the resource of docs/how-to/manage-locks.md. The boot sector ignores ACPI, so it needs force_stop.
const virtualDomain = `<primitive id="vm1" class="ocf" provider="heartbeat" type="VirtualDomain">
  <instance_attributes id="vm1-parameters">
    <nvpair id="vm1-config" name="config" value="/etc/pacemaker/vm1.xml"/>
    <nvpair id="vm1-hypervisor" name="hypervisor" value="qemu:///system"/>
    <nvpair id="vm1-transport" name="migration_transport" value="ssh"/>
    <nvpair id="vm1-force" name="force_stop" value="true"/>
  </instance_attributes>
  <meta_attributes id="vm1-meta">
    <nvpair id="vm1-migrate" name="allow-migrate" value="true"/>
  </meta_attributes>
  <operations>
    <op id="vm1-start" name="start" interval="0" timeout="5min"/>
    <op id="vm1-stop" name="stop" interval="0" timeout="5min"/>
    <op id="vm1-to" name="migrate_to" interval="0" timeout="10min"/>
    <op id="vm1-from" name="migrate_from" interval="0" timeout="5min"/>
    <op id="vm1-monitor" name="monitor" interval="1min" timeout="2min"/>
  </operations>
</primitive>`

// The test hosts have no fence device, so Pacemaker runs without fencing and no host fails.
func dlmPacemaker(e *env) {
	v := e.one
	e.define(disk("vm1", v), e.a, e.b)
	require.NoError(e, e.c.All(func(h *cluster.Host) error {
		_, err := h.Must(e.ctx, "mkdir -p /etc/pacemaker && virsh -q 'dumpxml vm1; undefine vm1' >/etc/pacemaker/vm1.xml && systemctl start pacemaker")
		return err
	}))
	defer func() {
		_ = e.c.All(func(h *cluster.Host) error { _, err := h.Run(e.ctx, "systemctl stop pacemaker"); return err })
	}()
	e.succeeds(e.a, "crm_attribute -n stonith-enabled -v false && crm_attribute -t op_defaults -n timeout -v 2min")
	e.must(e.a, `cibadmin -C -o resources -X `+cluster.Quote(virtualDomain)+` && crm_resource -r vm1 --move -N kvm-a`)
	e.succeeds(e.a, "sleep 10; crm_resource -r vm1 --locate | grep 'running on: kvm-a'")
	e.alone(e.a, v)
	e.must(e.a, "crm_resource -r vm1 --move -N kvm-b")
	e.succeeds(e.b, "sleep 10; virsh -q domstate --reason vm1 | grep 'running (migrated)'")
	e.alone(e.b, v)
	e.counts(e.b, v)
	e.Log(e.must(e.a, "crm_mon -1"))
	e.must(e.a, "crm_resource -r vm1 --meta -p target-role -v Stopped")
	e.released(v)
}
