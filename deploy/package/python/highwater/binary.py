"""Finds the `highwater` binary of this wheel."""

import functools
from pathlib import Path

from .errors import HighwaterError


@functools.cache
def find_binary() -> Path:
    """Returns the binary that was installed with this package. PATH is ignored, because it may name another version."""
    # This import is slow, and pytest loads this package in every run.
    from importlib import metadata

    packages = Path(__file__).parent.parent
    # `pip install --target` moves the binary here after it has recorded another place.
    places = [packages / "bin" / "highwater"]
    for distribution in metadata.distributions(name="highwater", path=[str(packages)]):
        places += [Path(file.locate()) for file in distribution.files or [] if file.name == "highwater"]
    for place in places:
        if place.is_file():
            return place.resolve()
    raise HighwaterError(f"the package in {packages} was installed without its binary; install the wheel again")
