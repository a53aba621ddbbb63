package deps

import (
	"cmp"
	"context"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// ReadFileImage fills in the image of a file, and its backing images as far as the XML or the file's header names them.
func (d Deps) ReadFileImage(ctx context.Context, v *storage.Volume, f hostfile.File, disk domain.Disk) error {
	scanner := storage.Scanner{Resolver: d.Resolver}
	v.Image.Image = scanner.Image(disk.Source)
	format := v.Image.Format
	if format == FormatRaw {
		if v.Image.Encryption.Format != storage.LUKS {
			return nil
		}
		format = storage.LUKS
	}
	start, err := d.Files.Read(ctx, f, 0, 2*Mebibyte)
	if err != nil {
		return err
	}
	if v.Image.Header, err = storage.ParseHeader(start, format); err != nil {
		return err
	}
	chain, header := disk.Backing, v.Image.Header
	v.Image.DataFile = cmp.Or(v.Image.DataFile, header.DataFile)
	if len(chain) == 0 && !disk.ChainEnd && header.Backing != "" {
		below, err := domain.ParseReference(header.Backing, header.BackingFormat, v.Image.Path)
		if err != nil {
			return err
		}
		chain = []domain.Source{*below}
	}
	for _, source := range chain {
		v.Backing = append(v.Backing, storage.Layer{Image: scanner.Image(source)})
	}
	return nil
}
