"""A virtual machine with Debian's kernel and only cgroup v2. It needs neither KVM nor root, and has no network device."""

import shlex
import shutil
import subprocess
from pathlib import Path

from support.memory import GIB

INIT = Path(__file__).with_name("init.sh")
RUN_SECONDS = 840


def pack_initramfs(installation: Path, script: str, folder: Path) -> Path:
    tree, archive = folder / "initramfs", folder / "initramfs.cpio"
    shutil.copytree(installation / "initramfs", tree)
    shutil.copy(INIT, tree / "init")
    (tree / "command").write_text(script)
    names = "".join(f"{path.relative_to(tree)}\n" for path in sorted(tree.rglob("*")))
    with archive.open("wb") as output:
        subprocess.run([tree / "bin/busybox", "cpio", "-o", "-H", "newc"], input=names.encode(), stdout=output, cwd=tree, check=True)
    return archive


def format_disk(folder: Path) -> Path:
    """A sparse image. A tmpfs would count as the broker's memory."""
    disk = folder / "disk.img"
    with disk.open("wb") as image:
        image.truncate(8 * GIB)
    subprocess.run(["mkfs.ext4", "-q", disk], check=True)
    return disk


def run_in_guest(installation: Path, script: str, folder: Path) -> str:
    """Boots the guest, runs a shell script in it, and returns the console's output. Fails unless the script succeeds.

    `installation` is the directory in which `install.sh` has run. The new directory `folder` holds the guest's files meanwhile.
    """
    folder.mkdir()
    console = folder / "console"
    try:
        console.touch()
        command = [
            # QEMU ends with this process, however that ends.
            *shlex.split("setpriv --pdeathsig KILL qemu-system-x86_64 -accel tcg -cpu Westmere -smp 2 -m 2048"),
            *shlex.split("-nodefaults -no-user-config -nic none -display none -no-reboot"),
            *("-kernel", installation / "vmlinuz", "-initrd", pack_initramfs(installation, script, folder)),
            *("-append", "console=ttyS0 quiet panic=-1 cgroup_no_v1=all mitigations=off"),
            *("-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"),
            *("-drive", f"file={format_disk(folder)},format=raw,if=virtio,cache=unsafe"),
            *("-serial", f"file:{console}"),
        ]
        subprocess.run(command, stdin=subprocess.DEVNULL, timeout=RUN_SECONDS, check=True)
    finally:
        output = console.read_text(errors="replace")
        print(output)
        shutil.rmtree(folder)
    has_succeeded = "guest exit status: 0" in output.splitlines()
    assert has_succeeded, f"the guest failed:\n{output[-6000:]}"
    return output
