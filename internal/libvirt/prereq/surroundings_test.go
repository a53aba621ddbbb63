package prereq

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// objects is a libvirt with some filters, and a network on the bridge br0.
type objects struct{ Libvirt }

func (objects) Filter(_ context.Context, name string) (string, error) {
	text, found := map[string]string{
		"plain":  "<filter/>",
		"loop":   "<filter><filterref filter='loop'/><filterref filter='plain'/></filter>",
		"broken": "<filter><filterref filter='loop'/><filterref filter='gone'/></filter>",
	}[name]
	if !found {
		return "", api.NewError(api.KindNotFound, name)
	}
	return text, nil
}

func (objects) ActiveNetworks(context.Context) ([]string, error) { return []string{"lan"}, nil }

func (objects) Network(context.Context, string) (string, error) {
	return "<network><forward mode='bridge'/><bridge name='br0'/></network>", nil
}

func TestSurroundings(t *testing.T) {
	root := t.TempDir()
	for path, content := range map[string]string{
		"/sys/devices/system/cpu/possible":                       "0-7\n",
		"/sys/fs/cgroup/cgroup.controllers":                      "cpuset cpu\n",
		"/sys/devices/system/node/online":                        "0\n",
		"/sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages": "512\n",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
		require.NoError(t, os.WriteFile(root+path, []byte(content), 0o600))
	}
	filtered := func(name string) string {
		return "<devices><interface type='ethernet'><filterref filter='" + name + "'/></interface></devices>"
	}
	listening := func(attributes string) string {
		return "<devices><graphics><listen type='address' " + attributes + "/></graphics></devices>"
	}
	pages := func(size string) string {
		return "<memoryBacking><hugepages><page " + size + "/></hugepages></memoryBacking>"
	}

	for _, c := range []struct{ content, problem string }{
		{filtered("loop"), ""},
		{filtered("gone"), "needs network filter gone: it is undefined"},
		{filtered("broken"), "it refers to filter gone"},
		{"<devices><interface type='network'><source network='lan'/></interface></devices>", "its interface br0 does not exist"},
		{"<devices><interface type='user'><backend type='passt'/></interface></devices>", "needs program passt"},
		{"<devices><vsock model='virtio'/></devices>", "/dev/vhost-vsock"},
		{"<vcpu cpuset='0-7,^9'>1</vcpu>", ""},
		{"<cputune><vcpupin vcpu='0' cpuset='2,8'/></cputune>", "needs CPUs 2,8: the host has only 0-7"},
		{"<numatune><memory nodeset='1'/></numatune>", "needs NUMA nodes 1"},
		{pages("size='2' unit='M'"), ""},
		{pages(fmt.Sprintf("size='%d' unit='b'", os.Getpagesize())), ""},
		{"<devices><rng><backend model='random'>/dev/hwrng</backend></rng></devices>", "needs path /dev/hwrng"},
		{listening("address='192.0.2.77'"), "needs address 192.0.2.77"},
		{listening("address='192.0.2.77' fromConfig='1'"), ""},
		{listening("address='::'"), ""},
		{"<cputune><shares>200</shares></cputune>", ""},
		{"<memtune><hard_limit>1</hard_limit></memtune>", "needs cgroup controller memory"},
		{pages("size='1048576'"), "needs huge pages of 1048576kB"},
	} {
		connections, err := ParseConnections([]byte("<domain>" + c.content + "</domain>"))
		require.NoError(t, err)
		starter := Starter{Host: Host{Resolver: &domain.Resolver{Root: root}, Libvirt: objects{}}}
		problems := strings.Join(starter.Problems(t.Context(), &domain.Domain{}, connections), "; ")
		if c.problem == "" {
			assert.Empty(t, problems, c.content)
		}
		assert.Contains(t, problems, c.problem, c.content)
	}
}

func TestOneCPUIsEnoughWithoutTheCpusetController(t *testing.T) {
	root := t.TempDir()
	put := func(path, content string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
		require.NoError(t, os.WriteFile(root+path, []byte(content), 0o600))
	}
	host := Host{Resolver: &domain.Resolver{Root: root}}
	put("/sys/devices/system/cpu/possible", "0-7\n")

	put("/sys/fs/cgroup/cgroup.controllers", "cpu memory\n")
	require.NoError(t, host.checkCPUs("4-63"))
	require.ErrorContains(t, host.checkCPUs("8-63"), "the host has only 0-7")

	put("/sys/fs/cgroup/cgroup.controllers", "cpuset cpu memory\n")
	require.ErrorContains(t, host.checkCPUs("4-63"), "the host has only 0-7")

	put("/etc/libvirt/qemu.conf", "#cgroup_controllers = [ \"cpu\" ]\n")
	require.Error(t, host.checkCPUs("4-63"))
	put("/etc/libvirt/qemu.conf", "cgroup_controllers = [ \"cpu\", # \"cpuset\",\n  'memory' ]\n")
	require.NoError(t, host.checkCPUs("4-63"))
	require.NoError(t, host.checkController("memory"))
	require.Error(t, host.checkController("io"))
}

func TestPreviousReleaseGetsNoNeedThatItRefuses(t *testing.T) {
	var c Collector
	c.Interfaces([]byte("<domstatus><domain><devices><interface type='bridge'><source bridge='br0'/><filterref filter='web'/>" +
		"</interface></devices></domain></domstatus>"))
	require.Len(t, c.Needs, 1)
	assert.Equal(t, Interface, c.Needs[0].Type)
	assert.Equal(t, []Need{{Type: Filter, Name: "web", For: "a network interface"}}, c.Newer)
}
