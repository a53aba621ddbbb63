package cli

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"
)

func TestPuTTYKeyNamesItsConversion(t *testing.T) {
	file := t.TempDir() + "/putty.pub"
	require.NoError(t, os.WriteFile(file, []byte("---- BEGIN SSH2 PUBLIC KEY ----\nAAAAC3Nz\n---- END SSH2 PUBLIC KEY ----\n"), 0o600))
	_, err := readPublicKeys(&cli.Context{App: &cli.App{}}, file)
	assert.ErrorContains(t, err, "ssh-keygen -i -f "+file)
}
