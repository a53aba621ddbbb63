package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// mediumFile returns the absolute path of the ISO image that the argument of guest attach names, or "" if that is a volume.
func mediumFile(c *cli.Context, text string) (string, error) {
	hasSuffix := strings.EqualFold(filepath.Ext(text), ".iso")
	if !hasSuffix && !c.Bool("cdrom") {
		return "", nil
	}
	isPath := strings.HasPrefix(text, "./") || strings.HasPrefix(text, "../") || (filepath.IsAbs(text) && !strings.HasPrefix(text, "/dev/"))
	info, missing := os.Stat(text)
	isDevice := missing == nil && info.Mode()&os.ModeDevice != 0 // a link to a volume
	isBareName := hasSuffix && !strings.ContainsAny(text, "/:")  // no volume is written like that
	if (isPath || isBareName) && !isDevice {
		return absoluteFile(c, text)
	}
	if missing != nil || !info.Mode().IsRegular() {
		return "", nil
	}

	source, err := fileOrVolume(c, text)
	if !filepath.IsAbs(source) {
		return "", err
	}
	return source, err
}

func (p *program) insertFile(c *cli.Context, guest, file string) error {
	if slices.ContainsFunc([]string{"bus", "format", "secret", "unencrypted", "allow-in-use"}, c.IsSet) {
		return misuse(c, "a file is inserted as a CD, so it takes no --bus, --format, --secret, --unencrypted or --allow-in-use")
	}
	args := api.InsertArgs{Guest: guest, File: file, VG: c.String("vg"), Target: strings.TrimPrefix(c.String("target"), "/dev/")}
	if !c.Bool("persistent") {
		args.Live = c.Bool("live")
		args.Config = c.Bool("config")
	}
	return p.submit(c, api.KindGuestInsert, args)
}
