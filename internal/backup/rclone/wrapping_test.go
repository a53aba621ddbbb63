package rclone

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestWrappedRemotes(t *testing.T) {
	c := Config{
		"s3":       {"type": "s3"},
		"safe box": {"type": "crypt", "remote": "s3:bucket"},
		"disk":     {"type": "local"},
	}
	for name, tt := range map[string]struct {
		settings map[string]string
		exposes  bool
		dirs     []string
	}{
		"plain":              {map[string]string{"type": "webdav"}, true, nil},
		"stray setting":      {map[string]string{"type": "s3", "remote": "safe box:"}, true, nil},
		"alias of plain":     {map[string]string{"type": "alias", "remote": "s3:b"}, true, nil},
		"alias of crypt":     {map[string]string{"type": "alias", "remote": "safe box:"}, false, nil},
		"alias of a path":    {map[string]string{"type": "alias", "remote": "disk:/srv"}, false, []string{"/srv/site"}},
		"crypt on a path":    {map[string]string{"type": "crypt", "remote": "/srv"}, false, []string{"/srv"}},
		"only names":         {map[string]string{"type": "crypt", "remote": "s3:", "no_data_encryption": "tRue"}, true, nil},
		"chunks of crypt":    {map[string]string{"type": "chunker", "remote": "safe box:"}, false, nil},
		"connection string":  {map[string]string{"type": "alias", "remote": "safe box,no_data_encryption:"}, true, nil},
		"loop":               {map[string]string{"type": "union", "upstreams": "far: /srv"}, true, []string{"/srv"}},
		"mixed union":        {map[string]string{"type": "union", "upstreams": `"safe box:" s3:b:nc`}, true, nil},
		"private union":      {map[string]string{"type": "union", "upstreams": `"safe box:" /srv:nc s3:b:ro`}, false, []string{"/srv"}},
		"mixed combination":  {map[string]string{"type": "combine", "upstreams": "a=/srv b=s3:"}, true, []string{"/srv"}},
		"unreadable members": {map[string]string{"type": "union", "upstreams": `"safe box:`}, true, nil},
	} {
		c["far"] = tt.settings
		assert.Equal(t, tt.exposes, c.Exposes("far:site"), name)
		assert.Equal(t, tt.dirs, c.LocalPaths("far:site"), name)
	}
}
