package firewall

import (
	"io/fs"
	"net/netip"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
)

func TestDetect(t *testing.T) {
	dangling := &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("0123")}
	assert.Equal(t, Firewalld, Detect(fstest.MapFS{"run/systemd/units/invocation:firewalld.service": dangling}))
	assert.Equal(t, UFW, Detect(fstest.MapFS{"etc/ufw/ufw.conf": {Data: []byte("# comment\nENABLED=yes\n")}}))
	assert.Empty(t, Detect(fstest.MapFS{"etc/ufw/ufw.conf": {Data: []byte("#ENABLED=yes\nENABLED=no\n")}}))
}

func TestReadMigration(t *testing.T) {
	assert.Equal(t, Migration{First: 49152, Last: 49215}, ReadMigration(fstest.MapFS{}))
	conf := "#migration_port_min = 1\n migration_port_max = 49300 # more\nmigration_host = \"[2001:db8::1]\"\nmigration_address = \"::\"\n"
	assert.Equal(t, Migration{49152, 49300, "2001:db8::1"}, ReadMigration(fstest.MapFS{"etc/libvirt/qemu.conf": {Data: []byte(conf)}}))
}

func TestCommands(t *testing.T) {
	r := Rule{Migration: Migration{First: 10, Last: 20}, Source: netip.MustParseAddr("::ffff:192.0.2.1")}
	assert.Equal(t, "ufw allow from 192.0.2.1 to any port 10:20 proto tcp", Line(r.Commands(UFW)...))
	assert.Empty(t, r.Commands(""))

	r.Source, r.Zone = netip.MustParseAddr("2001:db8::1"), "internal"
	const add = `firewall-cmd --zone=internal --add-rich-rule "rule family=ipv6 source address=2001:db8::1 port port=10-20 protocol=tcp accept"`
	assert.Equal(t, add+" && "+add+" --permanent", Line(r.Commands(Firewalld)...))
}
