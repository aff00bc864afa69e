"""Libraries that the image replaces, because curl links them for protocols that no container of Kafka needs.

They would bring GnuTLS and a dozen more packages: an eighth of the image, and more for vulnerability scanners to find.
"""

import re
import tempfile
from pathlib import Path

from debian import output_of

PROTOCOLS = {"libgssapi_krb5": "Kerberos", "libldap": "LDAP", "librtmp": "RTMP"}
SOURCE = """
#include <stdio.h>
#include <stdlib.h>
/* The exit code is that of curl for a protocol that it lacks. */
static void refuse(void) {{ fputs("curl: this image has no {protocol}\\n", stderr); exit(1); }}
/* `curl --version` asks this, and goes on if it fails. */
int ldap_get_option(void) {{ return -1; }}
"""


def protocol_of(library_name: str) -> str | None:
    """The protocol for which curl links a library that is replaced."""
    return PROTOCOLS.get(re.split(r"[-.]", library_name)[0])


def placeholder_for(library: Path) -> bytes:
    """A library with the same symbols, each a function that ends the program with a message."""
    symbols = re.findall(r" [BDT] (\w+)(?:@@(\S+))?$", output_of("nm", "--dynamic", library), re.MULTILINE)
    names = sorted({name for name, _ in symbols} - {"ldap_get_option"})
    aliases = "".join(f'void {name}(void) __attribute__((alias("refuse")));\n' for name in names)
    with tempfile.TemporaryDirectory(prefix="ottla-image-") as name:
        scratch = Path(name)
        (scratch / "source.c").write_text(SOURCE.format(protocol=protocol_of(library.name)) + aliases)
        (scratch / "versions").write_text(f"{symbols[0][1]} {{ global: *; }};")
        options = ["-shared", "-fPIC", "-s", f"-Wl,-soname,{library.name},--version-script=versions"]
        output_of("cc", *options, "-o", "library", "source.c", cwd=scratch)
        return (scratch / "library").read_bytes()
