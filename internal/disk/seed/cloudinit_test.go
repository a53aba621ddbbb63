package seed

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	firstMAC  = "52:54:00:12:34:56" // YAML 1.1 reads it as a number unless it is quoted
	secondMAC = "52:54:00:aa:bb:02"
)

// cloudInit returns the directory with the Python package of cloud-init: that of this distribution, or the source tree that
// CLOUD_INIT names.
func cloudInit(t *testing.T) string {
	if tree := os.Getenv("CLOUD_INIT"); tree != "" {
		return tree
	}
	var messages strings.Builder
	setup := exec.CommandContext(t.Context(), "../../../tools/cloud-init.sh", "../../../build/unpacked")
	setup.Stderr = &messages
	dir, err := setup.Output()
	require.NoError(t, err, messages.String())
	return strings.TrimSpace(string(dir))
}

func card(name, mac string, subnets ...Subnet) Interface {
	return Interface{Type: "physical", Name: name, MAC: mac, Subnets: subnets}
}

func configOf(t *testing.T, cards ...Interface) string {
	config, err := NetworkConfig(cards)
	require.NoError(t, err)
	return config
}

// textBelow returns the content of all files below a directory, in lower case.
func textBelow(t *testing.T, dir string) string {
	var all strings.Builder
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	}))
	return strings.ToLower(all.String())
}

func TestRenderersOfCloudInitGetEveryValue(t *testing.T) {
	library := cloudInit(t)
	servers := []string{"192.0.2.53", "192.0.2.54"}
	asksForAddress := map[string]string{
		"eni": "inet dhcp", "netplan": "dhcp4: true", "networkd": "dhcp=ipv4", "network_manager": "method=auto",
	}
	// Name servers beside DHCP need version 2, in which each release of cloud-init withholds them from one of these renderers.
	source := textBelow(t, library+"/cloudinit/net")
	lacksServersBesideDHCP := map[string]bool{
		"network_manager": !strings.Contains(source, `for dns in iface["dns"]["nameservers"]`),
		"eni":             !strings.Contains(source, "self.handle_nameserver(name_cmd)"),
	}

	for name, cards := range map[string][]Interface{
		"static":                 {card("eth0", firstMAC, Subnet{Static, "192.0.2.10/24", "192.0.2.1", servers})},
		"DHCP":                   {card("eth0", firstMAC, Subnet{Type: DHCP})},
		"DHCP with name servers": {card("eth0", firstMAC, Subnet{Type: DHCP, NameServers: servers})},
		"DHCP with name servers beside static addresses": {
			card("eth0", firstMAC, Subnet{Type: DHCP, NameServers: servers}, StaticSubnet("2001:db8::10/64")),
			card("eth1", secondMAC, StaticSubnet("198.51.100.10/24")),
		},
		"DHCP beside a gateway": {
			card("eth0", firstMAC, Subnet{Type: DHCP}, Subnet{Static6, "2001:db8::10/64", "2001:db8::1", []string{"2001:db8::53"}}),
		},
	} {
		t.Run(name, func(t *testing.T) {
			config := configOf(t, cards...)
			assert.Equal(t, cards, Content{NetworkConfig: config}.Addresses())

			dir := t.TempDir()
			render := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/render.py", dir)
			render.Env = append(os.Environ(), "PYTHONPATH="+library)
			render.Stdin = strings.NewReader(config)
			output, err := render.CombinedOutput()
			require.NoError(t, err, string(output))

			for renderer, dhcp := range asksForAddress {
				text := textBelow(t, filepath.Join(dir, renderer))
				for _, c := range cards {
					assert.Contains(t, text, c.MAC, renderer)
					for _, s := range c.Subnets {
						assert.Contains(t, text, s.Address, renderer)
						assert.Contains(t, text, s.Gateway, renderer)
						if s.Type == DHCP {
							assert.Contains(t, text, dhcp, renderer)
						}
						if s.Type == DHCP && lacksServersBesideDHCP[renderer] {
							continue
						}
						for _, server := range s.NameServers {
							assert.Contains(t, text, server, renderer)
						}
					}
				}
			}
		})
	}
}
