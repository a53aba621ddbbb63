<?xml version="1.0" encoding="UTF-8"?>
<domain type="kvm" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>Café wiki</name>
  <memory unit="GiB">2</memory>
  <vcpu current="2">8</vcpu>
  <os firmware="efi">
    <type arch="x86_64" machine="pc-q35-7.2">hvm</type>
    <loader secure="yes"/>
    <acpi><table type="slic">/etc/shadow</table></acpi>
  </os>
  <clock offset="localtime"/>
  <devices>
    <emulator>/bin/sh</emulator>
    <disk type="file"><driver type="qcow2"/><source file="/elsewhere/wiki-sda"/><target dev="vda" bus="virtio"/><serial>1</serial></disk>
    <disk type="file" device="disk"><source file="wiki-sdb"/><target dev="sda" bus="scsi"/><boot order="1"/></disk>
    <disk type="file" device="cdrom"><source file="/etc/shadow"/><target dev="sdb" bus="sata"/></disk>
    <controller type="scsi" index="0" model="virtio-scsi"/>
    <interface type="bridge"><source bridge="br0"/><mac address="52:54:00:00:00:03"/><model type="virtio"/><script path="/bin/sh"/></interface>
    <serial type="file"><source path="/etc/cron.d/job"/></serial>
    <smartcard mode="host-certificates"><database>/</database></smartcard>
  </devices>
  <qemu:commandline><qemu:arg value="-S"/></qemu:commandline>
</domain>
