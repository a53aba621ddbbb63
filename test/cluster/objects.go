package cluster

import (
	"context"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/libvirt/objects"
)

// objectVirt keeps the secrets, filters and networks of a host in the same files as libvirt.
type objectVirt struct{ h *Host }

func (v objectVirt) write(path, content string) error {
	if err := os.MkdirAll(filepath.Dir(v.h.Dir+path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(v.h.Dir+path, []byte(content), 0o600)
}

func (v objectVirt) add(dir, name, xml string) error {
	path := dir + "/" + name + ".xml"
	if _, err := os.Stat(v.h.Dir + path); err == nil {
		return api.NewError(api.KindInUse, name+" is defined")
	}
	return v.write(path, xml)
}

func (objectVirt) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return nil, errors.New("its key is unavailable")
}

// EphemeralSecrets reads the files in /run/ephemeral.
func (v objectVirt) EphemeralSecrets(context.Context) ([]objects.Secret, error) {
	return objects.Files(v.h.Dir + "/run/ephemeral").Secrets()
}

func (v objectVirt) AddSecret(_ context.Context, uuid, xml string) error {
	return v.add(objects.SecretDir, uuid, xml)
}

func (v objectVirt) SetSecretValue(_ context.Context, uuid string, value []byte, check func() error) error {
	if err := check(); err != nil {
		return err
	}
	return v.write(objects.ValuePaths(uuid)[0], base64.StdEncoding.EncodeToString(value))
}

func (v objectVirt) AddFilter(_ context.Context, name, xml string) error {
	return v.add(objects.FilterDir, name, xml)
}

func (v objectVirt) AddNetwork(_ context.Context, name, xml string) error {
	return v.add(objects.NetworkDir, name, xml)
}

func (v objectVirt) AutostartNetwork(_ context.Context, name string) error {
	return v.write(objects.NetworkDir+"/autostart/"+name+".xml", "")
}

func (v objectVirt) StartNetwork(_ context.Context, name string) error {
	return v.write(objects.ActiveNetworkDir+"/"+name+".xml", "<networkstatus/>")
}
