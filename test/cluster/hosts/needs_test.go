package hosts

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const (
	neededSecret = "5ec2e700-0000-4000-8000-0000000000aa"
	otherSecret  = "5ec2e700-0000-4000-8000-0000000000bb"
	secretValue  = "the-right-passphrase"
	encryptedTPM = `<tpm model='tpm-tis'><backend type='emulator'><encryption secret='` + neededSecret + `'/></backend></tpm>`
	filteredNIC  = `<interface type='ethernet'><mac address='52:54:00:00:00:09'/><filterref filter='web'/></interface>`
)

// needy has three hosts, and the registered guest vm1 with a device.
type needy struct {
	*rig.Rig
	C *cluster.Host
}

func newNeedy(t *testing.T, device string) needy {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	addDevice(r, device)
	return needy{r, c}
}

// put replaces a file, as libvirt does.
func (n needy) put(h *cluster.Host, path, content string) {
	require.NoError(n.T, os.MkdirAll(filepath.Dir(h.Dir+path), 0o700))
	require.NoError(n.T, atomicfile.Write(h.Dir+path, []byte(content), 0o600))
}

func (n needy) putSecret(h *cluster.Host, uuid, attributes, children, value string) {
	n.put(h, objects.SecretDir+"/"+uuid+".xml", "<secret "+attributes+"><uuid>"+uuid+"</uuid>"+children+"</secret>")
	if value != "" {
		n.put(h, objects.ValuePaths(uuid)[0], base64.StdEncoding.EncodeToString([]byte(value)))
	}
}

func (n needy) removeSecret(h *cluster.Host) {
	require.NoError(n.T, os.Remove(h.Dir+objects.SecretDir+"/"+neededSecret+".xml"))
	require.NoError(n.T, os.Remove(h.Dir+objects.ValuePaths(neededSecret)[0]))
}

// values returns that of a secret on each host.
func (n needy) values(uuid string) (all []string) {
	for _, h := range []*cluster.Host{n.A, n.B, n.C} {
		value, _, err := objects.Files(h.Dir).PlainValue(uuid)
		require.NoError(n.T, err)
		all = append(all, string(value))
	}
	return all
}

// settle lets each running host make two passes.
func (n needy) settle() {
	for range 2 {
		n.Cluster.Advance(time.Second)
		for _, h := range []*cluster.Host{n.A, n.B, n.C} {
			if h.Daemon() != nil {
				h.Node().Needs.Pass(ctx)
			}
		}
	}
}

func (n needy) alarms(h *cluster.Host) string {
	problems, err := h.Node().Needs.Problems(ctx)
	require.NoError(n.T, err)
	return strings.Join(rig.ProblemTexts(problems), "\n")
}

func (n needy) sync(h *cluster.Host) (result api.HostSyncResult) {
	work := n.MustAsk(h, api.KindHostSync, api.HostSyncArgs{Host: h.Name})
	work.EndsAs(command.Done)
	require.NoError(n.T, json.Unmarshal(work.Result, &result))
	return result
}

func (n needy) restrictTo(hosts ...string) {
	n.SucceedsOn(n.A, api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RuleChange: api.RuleChange{Hosts: &hosts}})
	n.Sync()
}

func TestSecretFollowsItsGuest(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.restrictTo("kvm-a", "kvm-b")
	n.putSecret(n.A, neededSecret, "private='yes'", "<description>tpm</description>", secretValue)
	n.putSecret(n.A, otherSecret, "", "", "unneeded")
	n.settle()
	assert.Equal(t, []string{secretValue, secretValue, ""}, n.values(neededSecret))
	assert.Equal(t, []string{"unneeded", "", ""}, n.values(otherSecret))
	definition, err := objects.Files(n.B.Dir).Definition(objects.SecretDir, neededSecret)
	require.NoError(t, err)
	assert.Regexp(t, "private='yes'.*<description>tpm", definition)
	assert.Empty(t, n.sync(n.C).Changes, "an excluded host gets nothing")

	n.restrictTo("kvm-a", "kvm-b", "kvm-c")
	n.settle()
	assert.Equal(t, secretValue, n.values(neededSecret)[2])
	for _, h := range n.Cluster.Hosts {
		h.Node().Profiles.Pass(ctx)
		assert.Empty(t, n.alarms(h))
		require.NoError(t, filepath.WalkDir(h.Dir+"/state", func(path string, _ fs.DirEntry, err error) error {
			content, _ := os.ReadFile(path)
			assert.NotContains(t, string(content), secretValue, path)
			assert.NotContains(t, string(content), base64.StdEncoding.EncodeToString([]byte(secretValue)), path)
			return err
		}))
	}
}

func TestIdleHostsNeitherAskNorWrite(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "", "", secretValue)
	n.settle()
	time.Sleep(dirstamp.Resolution + 100*time.Millisecond)
	n.settle()

	var calls atomic.Int32
	for _, h := range n.Cluster.Hosts {
		require.NoError(t, os.Remove(model.FileNeeds.Path(h.Dir+"/state")))
		h.Node().Needs.Peers = api.CallerFunc(func(context.Context, string, string, any, any) error {
			calls.Add(1)
			return context.Canceled
		})
	}
	for range 3 {
		n.Cluster.Advance(time.Minute)
		n.settle()
	}
	assert.Zero(t, calls.Load())
	assert.NoFileExists(t, model.FileNeeds.Path(n.B.Dir+"/state"))
}

func TestSecretIsFoundByUsage(t *testing.T) {
	n := newNeedy(t, `<hostdev mode='subsystem' type='scsi'><source protocol='iscsi' name='t/1'><host name='san'/>`+
		`<auth username='u'><secret type='iscsi' usage='san'/></auth></source></hostdev>`)
	const usage = "<usage type='iscsi'><target>san</target></usage>"
	n.putSecret(n.A, neededSecret, "", usage, secretValue)
	n.putSecret(n.B, otherSecret, "", usage, "")
	n.settle()
	assert.Equal(t, []string{secretValue, "", secretValue}, n.values(neededSecret))
	assert.Equal(t, secretValue, n.values(otherSecret)[1], "a definition without a value is kept, and gets the value")
	assert.Empty(t, n.alarms(n.A))
}

func TestEphemeralAndRevealingSecretsAreLeftAlone(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.put(n.B, "/run/ephemeral"+objects.SecretDir+"/"+neededSecret+".xml", "<secret ephemeral='yes'/>")
	n.putSecret(n.C, neededSecret, "private='no'", "", "")
	n.putSecret(n.A, neededSecret, "private='yes'", "", secretValue)
	n.settle()
	assert.Equal(t, []string{secretValue, "", ""}, n.values(neededSecret))
	assert.Empty(t, n.alarms(n.B))
	assert.Contains(t, n.alarms(n.C), "it is private on kvm-a, but not in the definition without a value here")
}

func TestDifferentCopiesAreNotSpread(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "private='yes'", "", "typo")
	n.putSecret(n.B, neededSecret, "private='yes'", "", secretValue)
	n.settle()
	assert.Equal(t, []string{"typo", secretValue, ""}, n.values(neededSecret))
	assert.Contains(t, n.alarms(n.C), "different copies of secret "+neededSecret)
	assert.Contains(t, n.alarms(n.A), "guest vm1 needs it; one is on kvm-a, another on kvm-b")

	n.B.Node().Profiles.Pass(ctx)
	n.B.PowerCut()
	n.Expire()
	n.settle()
	assert.Empty(t, n.values(neededSecret)[2], "the absent host may have the right copy")
	n.Rejects(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"}, "whose copies differ")
}

func TestCorrectedCopyEndsTheAlarm(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "", "", secretValue)
	n.putSecret(n.B, neededSecret, "", "", "typo")
	n.settle()
	n.putSecret(n.B, neededSecret, "", "", secretValue)
	n.settle()
	assert.Equal(t, secretValue, n.values(neededSecret)[2])
	assert.Empty(t, n.alarms(n.A)+n.alarms(n.B)+n.alarms(n.C))
}

func TestRemovalIsNotUndone(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "", "", secretValue)
	n.settle()
	n.removeSecret(n.B)
	n.B.StopDaemon()
	n.B.StartDaemon()
	n.Sync()
	n.settle()
	assert.Equal(t, []string{secretValue, "", secretValue}, n.values(neededSecret))
	assert.Contains(t, n.alarms(n.B), "which was removed")
	assert.Equal(t, []string{"defined secret " + neededSecret}, n.sync(n.B).Changes)

	n.removeSecret(n.C)
	require.NoError(t, os.Remove(model.FileNeeds.Path(n.C.Dir+"/state")))
	n.C.StopDaemon()
	n.C.StartDaemon()
	n.Sync()
	n.settle()
	assert.Equal(t, secretValue, n.values(neededSecret)[2], "a reinstalled host gets it again")

	for _, h := range []*cluster.Host{n.A, n.B, n.C} {
		n.removeSecret(h)
		n.settle()
	}
	assert.Equal(t, []string{"", "", ""}, n.values(neededSecret))
	assert.Empty(t, n.alarms(n.A))
	n.putSecret(n.C, neededSecret, "", "", "new")
	n.settle()
	assert.Equal(t, []string{"new", "new", "new"}, n.values(neededSecret))
}

func TestFiltersFollowWithThoseTheyReferTo(t *testing.T) {
	n := newNeedy(t, filteredNIC)
	n.put(n.A, objects.FilterDir+"/web.xml", "<filter name='web'><filterref filter='base'/><filterref filter='clean-traffic'/></filter>")
	n.put(n.C, objects.FilterDir+"/base.xml", "<filter name='base'><filterref filter='web'/></filter>")
	n.put(n.A, objects.FilterDir+"/clean-traffic.xml", "<filter name='clean-traffic'><uuid>1</uuid></filter>")
	n.put(n.B, objects.FilterDir+"/clean-traffic.xml", "<filter name='clean-traffic'><uuid>2</uuid><rule/></filter>")
	n.put(n.A, objects.FilterDir+"/unused.xml", "<filter name='unused'/>")
	n.settle()
	for _, h := range []*cluster.Host{n.B, n.C} {
		names, err := objects.Files(h.Dir).Names(objects.FilterDir)
		require.NoError(t, err)
		assert.Equal(t, []string{"base", "clean-traffic", "web"}, names)
		assert.Empty(t, n.alarms(h))
	}

	n.put(n.B, objects.FilterDir+"/base.xml", "<filter name='base'/>")
	n.settle()
	assert.Contains(t, n.alarms(n.A), "different copies of network filter base")
}

// routeless is the answer of a daemon that lacks a call.
type routeless struct{}

func (routeless) Error() string { return "no route" }
func (routeless) Answered()     {}

func TestHostWithTheEarlierReleaseDelaysNoCopy(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "", "", secretValue)
	keeper := n.B.Node().Needs
	peers := keeper.Peers
	keeper.Peers = api.CallerFunc(func(ctx context.Context, host, path string, in, out any) error {
		if host == "kvm-c" {
			return api.WrapError(api.KindNotFound, "no route", routeless{})
		}
		return peers.Call(ctx, host, path, in, out)
	})
	keeper.Pass(ctx)
	assert.Equal(t, []string{secretValue, secretValue, ""}, n.values(neededSecret))
	assert.Empty(t, n.alarms(n.B))
}

func TestHostSyncGivesNetworksAndListsTheRest(t *testing.T) {
	n := newNeedy(t, `<interface type='bridge'><mac address='52:54:00:00:00:09'/><source bridge='br7'/></interface>`)
	n.SetMemory(n.C, 1024)
	network := func(h *cluster.Host, name, content string) {
		n.put(h, objects.NetworkDir+"/"+name+".xml", "<network><name>"+name+"</name>"+content+"</network>")
		n.put(h, objects.NetworkDir+"/autostart/"+name+".xml", "")
		n.put(h, objects.ActiveNetworkDir+"/"+name+".xml", "")
	}
	network(n.A, "lan", "<bridge name='virbr1'/>")
	network(n.B, "lan", "<bridge name='virbr2'/>")
	network(n.A, "routed", "<ip address='10.0.1.1'/>")
	network(n.B, "routed", "<ip address='10.0.2.1'/>")
	network(n.A, "uplink", "<forward mode='bridge'/><bridge name='br0'/>")
	n.SucceedsOn(n.A, api.KindAccessGrant, api.AccessGrantArgs{Group: "daemon", Tag: "web", Role: api.RoleConsole}) // every system has it

	result := n.sync(n.C)
	assert.Equal(t, []string{
		"defined network lan", "enabled the autostart of network lan", "started network lan",
		"defined network uplink", "enabled the autostart of network uplink",
	}, result.Changes)
	require.Len(t, result.Manual, 3, result.Manual)
	assert.Contains(t, result.Manual[0], "network routed differs between kvm-a and kvm-b")
	assert.Contains(t, result.Manual[1], "network uplink needs the bridge or interface br0")
	assert.Contains(t, result.Manual[2], "kvm-c cannot run vm1: a network interface needs interface br7")

	n.put(n.C, "/sys/class/net/br0/type", "")
	assert.Equal(t, []string{"started network uplink"}, n.sync(n.C).Changes)
	assert.Empty(t, n.sync(n.C).Changes)
}

func TestHostRemoveKeepsTheOnlyCopyOfASecret(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.B, neededSecret, "", "", secretValue)
	n.putSecret(n.B, otherSecret, "", "", "of a detached disk")
	n.B.Node().Profiles.Pass(ctx)
	n.B.PowerCut()
	n.Expire()
	args := api.HostRemoveArgs{Host: "kvm-b"}
	n.Rejects(api.KindHostRemove, args, "secret "+neededSecret+", which guest vm1 needs; start kvm-b")

	n.putSecret(n.C, neededSecret, "", "", secretValue)
	n.MustAsk(n.A, api.KindHostRemove, args)

	n.AddVolume("vg_san", "detached", rig.Size)
	out, err := n.A.Run("lvchange", "--addtag", model.TagLUKS+otherSecret, "vg_san/detached")
	require.NoError(t, err, out)
	n.Rejects(api.KindHostRemove, args, "secret "+otherSecret+", which volume vg_san/detached needs")
	args.LoseSecrets = true
	n.SucceedsOn(n.A, api.KindHostRemove, args)
}

func TestRemovedHostGetsSecretsOnlyAfterItsReturn(t *testing.T) {
	n := newNeedy(t, encryptedTPM)
	n.putSecret(n.A, neededSecret, "", "", secretValue)
	retag := func(option string) {
		out, err := n.C.Run("vgchange", option, model.RemovalTag("kvm-b", 1), "vg_san")
		require.NoError(t, err, out)
	}
	retag("--addtag")
	n.A.Node().Engine.Lockspaces.Survey(ctx)
	n.B.Node().Needs.Pass(ctx)
	assert.Contains(t, n.alarms(n.B), "kvm-b was removed from the cluster")

	retag("--deltag")
	require.True(t, n.A.Node().Needs.Removed("kvm-b"), "kvm-a has not noticed the return")
	assert.Equal(t, []string{"defined secret " + neededSecret}, n.sync(n.B).Changes)
}
