#!/bin/sh
export PATH=/usr/local/sbin:/usr/sbin:/usr/bin
mount -t tmpfs run /run
mkdir /run/lock /run/network /run/sshd /dev/pts /dev/block
mount -t devpts devpts /dev/pts
# The links that udev would make for growpart and the guest agent.
for disk in /sys/block/*; do
    read -r number <"$disk/dev"
    ln -s "../${disk##*/}" "/dev/block/$number"
done
for port in /sys/class/virtio-ports/*; do
    if grep -qs guest_agent "$port/name"; then ln -s "${port##*/}" /dev/agent; fi
done
hostname -F /etc/hostname
cloud-init-stages
