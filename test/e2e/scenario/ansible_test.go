//go:build e2e

package scenario

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestHAUpdate(t *testing.T) { run(t, scenario{"rolling_update", rollingUpdate, true}) }

// rollingUpdate runs the packaged playbook. The hosts have no repository, so the upgrade configures a package again.
func rollingUpdate(e *env) {
	const secret, value = "5ec2e700-0000-4000-8000-000000000001", "it's a $ecret"
	guest, v := e.running()
	hosts, boots := map[string]any{}, map[string]string{}
	for _, h := range e.hosts {
		options := strings.TrimSuffix(strings.TrimPrefix(h.SSH(), "ssh "), " root@127.0.0.1")
		hosts[h.Name] = map[string]any{"ansible_host": "127.0.0.1", "ansible_user": "root", "ansible_ssh_args": options, "ansible_pipelining": true}
		boots[h.Name] = e.must(h, "cat /proc/sys/kernel/random/boot_id")
	}
	inventory, err := json.Marshal(map[string]any{"kvm": map[string]any{"hosts": hosts, "vars": map[string]any{
		"ansible_become": false, "ansible_python_interpreter": "/usr/bin/python3", "libvirt_secrets": []map[string]string{{"uuid": secret, "value": value}},
	}}})
	require.NoError(e, err)
	path := filepath.Join(e.TempDir(), "inventory.json")
	require.NoError(e, os.WriteFile(path, inventory, 0o600))
	config := filepath.Join(e.TempDir(), "ansible.cfg") // by default, Ansible polls its workers every millisecond
	require.NoError(e, os.WriteFile(config, []byte("[defaults]\ninternal_poll_interval = 0.05\n"), 0o600))

	// An emulated host ends instead of rebooting.
	ctx, cancel := context.WithCancel(e.ctx)
	var firmware sync.WaitGroup
	for _, h := range e.hosts {
		firmware.Go(func() {
			if _, err := h.Ended(ctx, time.Now()); err == nil {
				assert.NoError(e, h.Boot(e.ctx))
			}
		})
	}
	playbook := exec.CommandContext(ctx, "ansible-playbook", "-i", path, "-e", "upgrade='dpkg-reconfigure virtlvm'", "../../packaging/ansible/rolling-update.yml")
	playbook.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "ANSIBLE_CONFIG="+config)
	out, err := playbook.CombinedOutput()
	cancel()
	firmware.Wait()
	e.Logf("%s", out)
	require.NoError(e, err)
	for _, h := range e.hosts {
		assert.NotEqual(e, boots[h.Name], e.must(h, "cat /proc/sys/kernel/random/boot_id"))
		assert.Equal(e, value, e.must(h, "base64 -d /etc/libvirt/secrets/"+secret+".base64 && virsh -q secret-undefine "+secret))
	}
	require.Equal(e, []*cluster.Host{e.a}, e.runners(guest))
	e.over(e.a, guest, v)
}
