<domain>
  <!-- virt-manager for Windows without virtio drivers -->
  <title>Büro: "Buchhaltung" &amp; Lohn</title>
  {{template "osinfo" "http://microsoft.com/win/10"}}
  <memory unit='MiB'>96</memory>
  <currentMemory unit='MiB'>64</currentMemory>
  <vcpu>2</vcpu>
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/><vmport state='off'/></features>
  <clock offset='localtime'>{{template "timers"}}</clock>
  {{template "no-suspend"}}
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' discard='unmap'/><source dev=''/><target dev='sda' bus='sata'/>
    </disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><target dev='sdb' bus='sata'/><readonly/></disk>
    <controller type='usb' model='qemu-xhci' ports='15'/>
    {{template "root-ports" 14}}
    {{template "nat" "e1000e"}}
    {{template "spice"}}
    <sound model='ich9'/>
    <video><model type='qxl'/></video>
  </devices>
</domain>
