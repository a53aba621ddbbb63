package provision

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/libvirt/bootkeys"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// VariablesPlan says how the UEFI variables of a new guest differ from the firmware's template.
type VariablesPlan struct {
	// Source is the chain of images, top first, with the variables of an imported guest.
	Source []imagefile.Image `json:"source,omitempty"`
	// UpdateKeys adds the current Secure Boot certificates.
	UpdateKeys bool `json:"update_keys,omitempty"`
}

func (p VariablesPlan) isEmpty() bool { return len(p.Source) == 0 && !p.UpdateKeys }

// BootKeys returns the tool that updates Secure Boot certificates on this host.
func (k Base) BootKeys() bootkeys.Tool {
	return bootkeys.Tool{Host: k.Host, Root: k.Resolver.Root, Scratch: k.Dirs.Run, Runner: k.Files.Runner()}
}

// Variables reads this host's definition of a guest, and the UEFI variables with which it would start here.
func (k Base) Variables(name string) (*domain.Domain, bootkeys.Store, error) {
	doc, err := k.Lookup().Document(name)
	if err != nil {
		return nil, bootkeys.Store{}, err
	}
	dom, err := domain.ParseCached(doc)
	if err != nil {
		return nil, bootkeys.Store{}, err
	}
	outline, err := domain.ReadOutline(doc)
	if err != nil {
		return nil, bootkeys.Store{}, err
	}
	store, err := bootkeys.Load(k.Resolver, dom, outline)
	return dom, store, err
}

// templateOf returns the variables that libvirt would give a draft, or nothing if this host has no such firmware.
func (k Base) templateOf(d *Draft) ([]byte, error) {
	if d.Domain.OS.Firmware == "" {
		return nil, nil
	}
	doc, err := d.Domain.Marshal()
	if err != nil {
		return nil, err
	}
	outline, err := domain.ReadOutline([]byte(doc))
	if err != nil {
		return nil, err
	}
	template, err := bootkeys.Template(k.Resolver.Root, outline)
	if api.KindOf(err) == api.KindUnsupported {
		return nil, nil
	}
	return template, err
}

// KeepVariables gives a draft the UEFI variables in a chain of images, and reports whether they fit its firmware.
func (k Base) KeepVariables(ctx context.Context, d *Draft, source []imagefile.Image) (bool, error) {
	template, err := k.templateOf(d)
	if err != nil {
		return false, err
	}
	content, err := k.readVariables(ctx, source, template)
	if err != nil || content == nil {
		return false, err
	}
	d.Variables.Source = source
	return true, nil
}

// readVariables returns nothing unless the images have the layout of a template. The header of a firmware volume states it.
func (k Base) readVariables(ctx context.Context, source []imagefile.Image, template []byte) ([]byte, error) {
	const headerSize = 72
	if len(source) == 0 || len(template) < headerSize {
		return nil, nil
	}
	content := make([]byte, len(template))
	for _, image := range slices.Backward(source) {
		if err := image.ReadOver(ctx, k.Files, content); err != nil {
			return nil, err
		}
	}
	if !bytes.HasPrefix(content, template[:headerSize]) {
		return nil, nil
	}
	return content, nil
}

// planBootKeys plans the current Secure Boot certificates, or says why the guest cannot get them.
func (k Base) planBootKeys(ctx context.Context, d *Draft) error {
	content, err := k.templateOf(d)
	if err != nil {
		return err
	}
	if len(d.Variables.Source) > 0 {
		content, err = k.readVariables(ctx, d.Variables.Source, content)
		if err != nil {
			return err
		}
	}
	if !bootkeys.Outdated(content) {
		return nil
	}

	if err := k.BootKeys().Check(ctx); err != nil {
		d.Warnings = append(d.Warnings, withoutBootKeys(d.Name, err))
		return nil //nolint:nilerr // most systems still boot
	}
	d.Variables.UpdateKeys = true
	return nil
}

func withoutBootKeys(guest string, reason error) string {
	return fmt.Sprintf("the guest lacks the Secure Boot certificates of 2023, so it does not boot a recently signed system: %v; "+
		"if the guest exists by then, run %s", reason, updateOfBootKeys(guest))
}

func updateOfBootKeys(guest string) api.Remedy {
	return api.Advise("virtlvm guest set %s --update-boot-keys", guest)
}

// writeVariables creates the NVRAM of a guest that is defined here. It can be repeated. A failure is a warning, because it must not
// cost the copied disks.
func (k Base) writeVariables(ctx context.Context, p Plan) error {
	if p.Variables.isEmpty() {
		return nil
	}
	_, store, err := k.Variables(p.Name)
	if err != nil {
		api.Warn(ctx, api.WarnState, "", "guest %s has the default UEFI variables: %v", p.Name, err)
		return ctx.Err()
	}

	if len(p.Variables.Source) > 0 {
		imported, err := k.readVariables(ctx, p.Variables.Source, store.Content)
		switch {
		case err != nil:
			api.Warn(ctx, api.WarnState, "", "guest %s lacks the UEFI variables of its source: %v", p.Name, err)
		case imported == nil:
			api.Warn(ctx, api.WarnState, "", "guest %s lacks the UEFI variables of its source, which do not fit its firmware", p.Name)
		default:
			store.Content = imported
		}
	}
	if p.Variables.UpdateKeys {
		updated, _, err := k.BootKeys().Update(ctx, store.Content)
		if err != nil {
			api.Warn(ctx, api.WarnState, "", "%s", withoutBootKeys(p.Name, err))
		} else {
			store.Content = updated
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return gueststate.WriteFile(k.Resolver.Root+store.Path, store.Content)
}

// removeVariables undoes writeVariables, whose file would keep the name from being used again.
func (k Base) removeVariables(p Plan) error {
	if p.Variables.isEmpty() {
		return nil
	}
	_, store, err := k.Variables(p.Name)
	if err != nil {
		return err
	}
	return gueststate.Purge(k.Resolver.Root + store.Path)
}
