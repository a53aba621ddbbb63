package seed

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/fat12"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const key = `ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA a: "b" #c`

func read(t *testing.T, device, name string) []byte {
	backend, err := file.OpenFromPath(device, true)
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Close()) }()
	fs, err := fat12.Read(backend, Size, 0, sector)
	require.NoError(t, err)
	assert.Equal(t, "CIDATA", strings.TrimSpace(fs.Label()))
	f, err := fs.OpenFile("/"+name, os.O_RDONLY)
	require.NoError(t, err)
	data, err := io.ReadAll(f)
	require.NoError(t, err)
	return data
}

func TestWriteAndReidentify(t *testing.T) {
	device := t.TempDir() + "/lv"
	require.NoError(t, os.WriteFile(device, bytes.Repeat([]byte("old data"), 4*Size/8), 0o600))
	found, err := Reidentify(t.Context(), device, Identity{})
	require.NoError(t, err)
	assert.False(t, found)

	c := Content{Identity{"1", "Web: \"1\""}, []string{key}, strings.Repeat("u", MaxText), strings.Repeat("n", MaxText), Revisions{}}
	require.NoError(t, Write(t.Context(), device, c))
	whole, err := os.ReadFile(device)
	require.NoError(t, err)
	assert.False(t, bytes.Contains(whole, []byte("old data")))
	for host, identity := range map[string]Identity{"web-1": c.Identity, "guest": {"2", "äöü"}, strings.Repeat("x", 63): {"3", strings.Repeat("x", 200)}} {
		found, err = Reidentify(t.Context(), device, identity)
		require.NoError(t, err)
		require.True(t, found)
		var meta map[string]any
		require.NoError(t, yaml.Unmarshal(read(t, device, "meta-data"), &meta))
		assert.Equal(t, map[string]any{"instance-id": identity.UUID, "local-hostname": host, "public-keys": []any{key}}, meta)
	}
	assert.True(t, bytes.Equal([]byte(c.UserData), read(t, device, "user-data")))
	assert.True(t, bytes.Equal([]byte(c.NetworkConfig), read(t, device, "network-config")))
}

func TestCheck(t *testing.T) {
	for _, c := range []Content{
		{SSHKeys: []string{key}},
		{SSHKeys: []string{`from="a,b",no-X11-forwarding ` + key}},
		{UserData: "#cloud-config\n"},
		{UserData: "#!/bin/sh\n: [", NetworkConfig: "version: 2"},
		{UserData: "## template: jinja\n#cloud-config\na: {{ b }}", NetworkConfig: "network: {version: 1}"},
	} {
		require.NoError(t, c.Check())
	}
	for message, c := range map[string]Content{
		"not a public key":                {SSHKeys: []string{"secret"}},
		"SSH key 1":                       {SSHKeys: []string{"kvm-a,192.0.2.1 " + key}},
		"SSH key 2":                       {SSHKeys: []string{key, "secret\n" + key}},
		"#cloud-config":                   {UserData: "password: secret"},
		"near line 2":                     {UserData: "#cloud-config\nsecret"},
		"valid YAML mapping near line 2;": {UserData: "#cloud-config\npassword: *secret"},
		"version: 1":                      {NetworkConfig: "secret: 1"},
		"larger than":                     {UserData: "#!" + strings.Repeat("secret", MaxText)},
	} {
		err := c.Check()
		require.ErrorContains(t, err, message)
		assert.NotContains(t, err.Error(), "secret")
	}
}
