package foreign

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
)

// ErrChanged is in the chain of an error that proves that a source is not the one that was imported. Any other leaves that open.
var ErrChanged = errors.New("the source has changed")

// Remedy is the advice for a guest whose source has changed.
const Remedy = "shut down the old guest, delete the new one and import it again; " +
	"to rescue its data first, see 'Start at once' in /usr/share/doc/virtlvm/how-to/import-export.md"

// Check returns nil unless a volume is still being imported, and this host cannot confirm that its sources are unchanged.
func Check(ctx context.Context, files *hostfile.FS, v model.Volume) error {
	_, err := confirm(ctx, files, v)
	return err
}

// CheckStart is Check for a guest that is about to start on this host, whose QEMU must also be able to read the sources.
func CheckStart(ctx context.Context, files *hostfile.FS, v model.Volume) error {
	confirmed, err := confirm(ctx, files, v)
	switch {
	case errors.Is(err, ErrChanged) && v.HasTag(model.TagSourceChanged):
		return Advised(err)
	case errors.Is(err, ErrChanged): // the guest has not read this file, which can be another one than its host has
		return api.WrapError(api.KindInUse, err.Error()+"; make the original available at that path, or "+Remedy, err)
	case err != nil:
		return err
	}
	for _, f := range confirmed {
		if err := CheckReadable(ctx, files, f); err != nil {
			return err
		}
	}
	return nil
}

// Advised adds the Remedy to an error with ErrChanged.
func Advised(changed error) error {
	return api.WrapError(api.KindInUse, changed.Error()+"; "+Remedy, changed)
}

// CheckReadable refuses a file that QEMU's user cannot read. libvirt would take it over, but the source must stay as it is.
func CheckReadable(ctx context.Context, files *hostfile.FS, f hostfile.File) error {
	qemu, permitted, err := files.QEMUReads(ctx, f)
	if err != nil || permitted {
		return err
	}
	return api.Errorf(api.KindBadRequest, "QEMU's user %s cannot read %s, and virtlvm does not change the source; "+
		"give that user read access to the file and its directories", qemu, f.Path)
}

// confirm returns the sources that a volume needs.
func confirm(ctx context.Context, files *hostfile.FS, v model.Volume) (confirmed []hostfile.File, _ error) {
	if !v.Importing() {
		return nil, nil
	}
	if v.HasTag(model.TagSourceChanged) {
		return nil, changed("%s may contain mixed data, because its source was modified during the import", v.Name())
	}
	sources, err := SourcesOf(v)
	if err != nil {
		return nil, err
	}

	var unavailable error
	for _, source := range sources {
		f, err := files.StatResolved(ctx, source.Path)
		if err != nil {
			unavailable = api.Errorf(api.KindUnknown, "%s still needs the source of its import: %v", v.Name(), withAdvice(err))
			continue
		}
		if SourceOf(f) != source {
			return nil, changed("%s, from which %s is being imported, has been modified or replaced", source.Path, v.Name())
		}
		confirmed = append(confirmed, f)
	}
	return confirmed, unavailable
}

func withAdvice(err error) error {
	if api.KindOf(err) == api.KindNotFound {
		return fmt.Errorf("%w; make it available at that path", err)
	}
	return err
}

func changed(format string, args ...any) error {
	return api.WrapError(api.KindInUse, fmt.Sprintf(format, args...), ErrChanged)
}
