//go:build e2e

package scenario

import (
	"github.com/stretchr/testify/assert"
)

// staticAddresses boots a guest with the addresses of --ip, and then its clone with others, which it later changes.
func staticAddresses(e *env) {
	const routing = " --gateway 10.78.0.1 --dns 10.78.0.1"
	defer e.removeLinux("web1")
	e.step(e.a, "virtlvm guest create web1 --vg vg_san --image "+e.cloudFile(e.a, "debian.qcow2")+" --memory 512M --ssh-key "+linuxKey+
		" --ip 10.78.0.201/24 --ip 2001:db8::201/64 --gateway fe80::1 --start"+routing)
	source := e.linux("web1").ready()
	assert.Equal(e, "10.78.0.201", source.address)
	assert.Contains(e, source.must("ip -6 address"), "2001:db8::201/64")
	assert.Contains(e, source.must("ip -4 route; ip -6 route"), "default via 10.78.0.1")
	assert.Contains(e, source.must("ip -6 route"), "default via fe80::1")
	assert.Contains(e, source.must("cat /etc/network/interfaces.d/*"), "dns-nameservers 10.78.0.1")
	source.stop()

	defer e.removeLinux("web2")
	e.step(e.b, "virtlvm guest clone web1 web2 --network default --ip 10.78.0.202/24 --tag web --ha --start"+routing)
	clone := e.linux("web2").ready()
	assert.Equal(e, "10.78.0.202", clone.address)
	assert.Equal(e, "web2", clone.must("uname -n"))
	assert.NotRegexp(e, `10\.78\.0\.201|2001:db8`, clone.must("ip address"))
	assert.Regexp(e, `web2 .* on .* web`, e.must(e.a, "virtlvm list --tag web"))

	hostKey := clone.must("cat /etc/ssh/ssh_host_ed25519_key.pub")
	clone.stop()
	e.step(e.a, "virtlvm guest set web2 --ip 10.78.0.203/24 && virtlvm guest set web2 --network default,mac=52:54:00:aa:bb:03")
	e.step(e.a, "virtlvm guest start web2")
	changed := e.linux("web2").ready()
	assert.Equal(e, "10.78.0.203", changed.address)
	assert.NotContains(e, changed.must("ip address"), "10.78.0.202")
	assert.Contains(e, changed.must("ip -4 route"), "default via 10.78.0.1")
	assert.Equal(e, hostKey, changed.must("cat /etc/ssh/ssh_host_ed25519_key.pub"))

	e.step(e.a, "virtlvm guest stop web2 --force")
	e.step(e.a, "virtlvm guest delete web1 web2 --yes")
}
