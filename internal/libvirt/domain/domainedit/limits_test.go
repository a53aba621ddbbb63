package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const limitedMAC = "52:54:00:00:00:01"

func driveXML(target, inner string) string {
	return "<disk device='disk'><target dev='" + target + "' bus='virtio'/>" + inner + "</disk>"
}

func guestWithDrives(drives ...string) []byte {
	return []byte("<domain><devices>" + strings.Join(drives, "") + "<disk device='cdrom'><target dev='sda' bus='sata'/></disk>" +
		"<interface type='bridge'><mac address='" + limitedMAC + "'/><source bridge='br0'/></interface></devices></domain>")
}

func withLimits(t *testing.T, doc []byte, iops int64, weight int, network int64) []byte {
	nic := Interface{GuestInterface: api.GuestInterface{MAC: limitedMAC, Network: "br0", Limit: network}, SetsLimit: true}
	edit := Edit{Limits: api.LimitChange{DiskLimit: &api.DiskLimit{IOPS: iops}, CPUWeight: &weight}, Interfaces: []Interface{nic}}
	doc, err := edit.Apply(doc)
	require.NoError(t, err)
	return doc
}

func settingsIn(t *testing.T, doc []byte) api.GuestSettings {
	settings, err := Settings(doc)
	require.NoError(t, err)
	return settings
}

func TestLimitsAreSetAndRemoved(t *testing.T) {
	plain := guestWithDrives(driveXML("vda", ""), driveXML("vdb", ""))
	limited := withLimits(t, plain, 200, 50, 100<<20)
	assert.Equal(t, 2, strings.Count(string(limited), "<iotune><group_name>virtlvm</group_name><total_iops_sec>200<"))
	assert.Contains(t, string(limited), `<inbound average="102400"/><outbound average="102400" burst="25600"/>`)
	assert.Equal(t, limited, withLimits(t, limited, 200, 50, 100<<20))

	changes, err := Differences(plain, limited)
	require.NoError(t, err)
	assert.ElementsMatch(t, []string{
		"disk limit: 200iops instead of none", "CPU weight: 50 instead of none", "interface " + limitedMAC + ": br0,limit=100M instead of br0",
	}, changes)
	assert.NotRegexp(t, "iotune|metadata|cputune|bandwidth", string(withLimits(t, limited, 0, 0, 0)))

	moved, err := (&Edit{Interfaces: []Interface{{GuestInterface: api.GuestInterface{MAC: limitedMAC, Down: true}}}}).Apply(limited)
	require.NoError(t, err)
	assert.EqualValues(t, 100<<20, settingsIn(t, moved).Interfaces[0].Limit, "another change keeps the limit")

	_, err = (&Edit{Limits: api.LimitChange{DiskLimit: &api.DiskLimit{IOPS: 1}}}).Apply(guestWithDrives(driveXML("vda", "<throttlefilters/>")))
	assert.ErrorContains(t, err, "cannot limit its disk vda")
}

func TestNewDisksJoinTheLimit(t *testing.T) {
	doc := withLimits(t, guestWithDrives(driveXML("vda", "")), 200, 0, 0)
	outdated := driveXML("vdc", "<iotune><total_iops_sec>5</total_iops_sec><group_name>virtlvm</group_name></iotune>")
	for _, step := range []map[string]string{{"vda": ""}, {"vdb": driveXML("vdb", "")}, {"vdc": outdated}} {
		var err error
		doc, err = WithDrives(doc, step, true)
		require.NoError(t, err)
		settings := settingsIn(t, doc)
		assert.Equal(t, api.DiskLimit{IOPS: 200}, settings.DiskLimit, step)
		assert.Empty(t, settings.OtherLimits, step)
	}
}

func TestLimitsOfVirshAreShown(t *testing.T) {
	doc := string(guestWithDrives(driveXML("vda", "<iotune><total_iops_sec>150</total_iops_sec><read_bytes_sec>9</read_bytes_sec></iotune>")))
	doc = strings.Replace(doc, "</interface>", "<bandwidth><inbound average='1024'/></bandwidth></interface>", 1)
	doc = strings.Replace(doc, "<devices>", "<cputune><quota>50000</quota></cputune><devices>", 1)
	assert.Equal(t, []string{
		"disk vda: 150iops,read_bytes_sec=9 by itself", "interface " + limitedMAC + ": 1M inbound", "CPU time: 50% of a CPU for each virtual CPU",
	}, settingsIn(t, []byte(doc)).OtherLimits)
}

func TestRunningGuestDiffersOnlyInItsOwnLimits(t *testing.T) {
	defined := withLimits(t, guestWithDrives(driveXML("vda", ""), driveXML("vdb", "")), 200, 0, 0)
	paced := "<iotune><write_iops_sec>3</write_iops_sec><group_name>" + WriteLimitGroup +
		"disk=vda&amp;group_name=virtlvm&amp;total_iops_sec=200</group_name></iotune>"
	reduced := "<iotune><total_iops_sec>100</total_iops_sec><group_name>virtlvm</group_name></iotune>"
	pending := func(vda, vdb string) []string {
		live := strings.Replace(string(guestWithDrives(driveXML("vda", vda), driveXML("vdb", vdb))),
			"<devices>", "<cputune><shares>100</shares></cputune><devices>", 1)
		all, err := Differences([]byte("<domstatus>"+live+"</domstatus>"), defined)
		require.NoError(t, err)
		return all
	}
	assert.Empty(t, pending(paced, reduced))
	assert.Equal(t, []string{"disk limit: 200iops instead of 100iops"}, pending(reduced, reduced))
	assert.Equal(t, []string{"limit of disk vdb: 200iops instead of none"}, pending(paced, ""))
}

func TestAnEarlierDefinitionGetsThePresentLimits(t *testing.T) {
	plain := guestWithDrives(driveXML("vda", ""))
	earlier := withLimits(t, guestWithDrives(driveXML("vda", ""), driveXML("vdb", "")), 9, 9, 9<<10)
	present := withLimits(t, plain, 200, 50, 1<<20)
	for _, now := range [][]byte{present, plain} {
		doc, err := WithLimitsOf(earlier, now)
		require.NoError(t, err)
		assert.Equal(t, settingsIn(t, now), settingsIn(t, doc))
	}

	doc, err := WithLimitsOf(plain, plain)
	require.NoError(t, err)
	assert.Equal(t, plain, doc)
}

func TestALiveOnlyDiskOutsideTheLimitIsNamed(t *testing.T) {
	const limit = "<iotune><group_name>virtlvm</group_name><total_iops_sec>200</total_iops_sec></iotune>"
	live := guestWithDrives(driveXML("vda", limit), driveXML("vdb", ""), driveXML("vdc", limit), driveXML("vdd", ""))
	defined := guestWithDrives(driveXML("vda", limit), driveXML("vdb", ""))
	named, err := LiveOnlyDiskLimits([]byte("<domstatus>"+string(live)+"</domstatus>"), defined)
	require.NoError(t, err)
	assert.Equal(t, []string{"disk vdd: none"}, named)
}
