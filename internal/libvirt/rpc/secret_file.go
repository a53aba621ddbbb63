package rpc

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"time"
)

// Where libvirt keeps persistent secrets, and since 12.1 the key that encrypts them. See src/conf/virsecretobj.c and
// src/secret/secret_config.c in libvirt.
//
//nolint:gosec // names of files
const (
	secretDir      = "/etc/libvirt/secrets/"
	secretConfig   = "/etc/libvirt/secret.conf"
	credentialName = "secrets-encryption-key"
	credentialFile = "/var/lib/libvirt/secrets/" + credentialName
)

const unsealTimeout = 30 * time.Second

var keySetting = regexp.MustCompile(`(?m)^\s*secrets_encryption_key\s*=\s*["']([^"'\n]+)["']`)

// secretFiles reads the values of secrets from libvirt's files.
type secretFiles struct {
	root   string // prefix of all paths; empty on a real host
	unseal func(ctx context.Context, credential string) ([]byte, error)
}

// read prefers the unencrypted file if both exist, as libvirt does.
func (s secretFiles) read(ctx context.Context, uuid string) ([]byte, error) {
	if value, err := s.decode(uuid + ".base64"); !errors.Is(err, fs.ErrNotExist) {
		return value, err
	}
	stored, err := s.decode(uuid + ".aes256cbc")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("libvirt has not stored its value in " + secretDir)
	}
	if err != nil {
		return nil, err
	}
	key, err := s.key(ctx)
	if err != nil {
		return nil, fmt.Errorf("the key with which libvirt encrypts it is unavailable (%w)", err)
	}
	return decrypt(stored, key)
}

func (s secretFiles) decode(name string) ([]byte, error) {
	text, err := os.ReadFile(s.root + secretDir + name)
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(string(text))
}

// key returns the key that secret.conf names, or else libvirt's systemd credential. The decrypted copy in
// /run/credentials exists only while libvirt's daemon runs, and is hidden from a sandboxed service.
func (s secretFiles) key(ctx context.Context) ([]byte, error) {
	config, err := os.ReadFile(s.root + secretConfig)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if match := keySetting.FindSubmatch(config); match != nil {
		return os.ReadFile(s.root + string(match[1])) //nolint:gosec // only root can change the setting
	}
	return s.unseal(ctx, s.root+credentialFile)
}

// unseal decrypts a systemd credential. It does not use internal/base/run, which may store the output in a file.
func unseal(ctx context.Context, credential string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, unsealTimeout)
	defer cancel()
	key, err := exec.CommandContext(ctx, "systemd-creds", "decrypt", "--name="+credentialName, credential, "-").Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("systemd-creds: %s", bytes.Join(bytes.Fields(exit.Stderr), []byte(" ")))
	}
	return key, err
}

// decrypt reverses AES-256-CBC with PKCS #7 padding. The initialization vector precedes the data.
func decrypt(stored, key []byte) ([]byte, error) {
	invalid := errors.New("its stored value is damaged or was encrypted with another key")
	block, err := aes.NewCipher(key)
	if err != nil || len(stored) < 2*aes.BlockSize || len(stored)%aes.BlockSize != 0 {
		return nil, invalid
	}
	value := make([]byte, len(stored)-aes.BlockSize)
	cipher.NewCBCDecrypter(block, stored[:aes.BlockSize]).CryptBlocks(value, stored[aes.BlockSize:])
	padding := value[len(value)-1]
	value, padded := bytes.CutSuffix(value, bytes.Repeat([]byte{padding}, int(padding)))
	if !padded || padding == 0 || padding > aes.BlockSize {
		return nil, invalid
	}
	return value, nil
}
