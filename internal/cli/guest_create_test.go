package cli

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestGuestCreateReadsItsFiles(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCommandPlan, api.CommandPlan{Definition: "<domain/>"})
	dir := t.TempDir()
	t.Chdir(dir)
	for name, text := range map[string]string{
		"keys":    "\uFEFF# mine\r\nssh-rsa AAAA1 a, b\r\n\r\nssh-rsa AAAA2\r\n",
		"private": "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n",
		"utf16":   "\xff\xfe#\x00!\x00\r\x00\n\x00",
		"latin1":  "#cloud-config\n\xe4",
		"empty":   "\n",
	} {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	assert.Equal(t, "<domain/>\n", succeed(t, "guest create web --image a.img --memory 2048 --size 1G --ssh-key keys --user-data utf16 --print-xml"))
	assert.Contains(t, f.lastRequest(),
		`{"name":"web","image":"`+dir+`/a.img","size":1073741824,"memory":2147483648,"ssh_keys":["ssh-rsa AAAA1 a, b","ssh-rsa AAAA2"],"user_data":"#!\n"}`)
	succeed(t, "guest create web --image /dev/vg/my-disk --cdrom ./vg/my-disk --print-xml")
	assert.Contains(t, f.lastRequest(), `"image":"vg/my-disk","cdrom":"`+dir+`/vg/my-disk"`)

	for options, message := range map[string]string{
		"":                                   "--image, --cdrom or --pxe is required",
		"--image a --ssh-key private":        "not a public key",
		"--image a --user-data latin1":       "not UTF-8",
		"--image a --network-config empty":   "is empty",
		"--image a --user-data missing":      "no such file",
		"--image a --size +1G":               "without a sign",
		"--image a --cpus 0":                 "at least 1",
		"--image https://example.org/a.qcow": "URLs are not supported",
	} {
		code, out := execute("guest create web " + options)
		assert.Equal(t, 2, code, options)
		assert.Contains(t, out, message)
		assert.Empty(t, f.lastRequest())
	}
}

func TestGuestShowPrintsAddresses(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteGuestAddresses, []api.GuestAddress{{Address: "192.0.2.7", Prefix: 24, Interface: "eth0\x1b[2J", Source: "agent"}})
	out := succeed(t, "guest show web")
	assert.Contains(t, out, "192.0.2.7/24 (")
	assert.NotContains(t, out, "\x1b")
	f.respond(api.RouteGuestAddresses, api.NewError(api.KindNotFound, "unknown route"))
	assert.NotContains(t, succeed(t, "guest show web"), "address")
}
