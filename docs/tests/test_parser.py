"""The rules that decide which blocks are tested, and how."""

import pytest
from samples import Sample, is_excerpt, matches, parse

PAGE = """\
```python
first
```

Text ends a group of tabs.

```python
second
```

```js
third
```

<!-- output -->
```text
printed
```

- In a list:
  <!-- from: a/b.rs -->
  ```rust
  fourth
  ```

<!-- not run: it needs a cloud account -->
```java
fifth
```

```sh
not a sample
```
"""


def test_comments_apply_to_their_blocks() -> None:
    assert parse("page", PAGE) == [
        Sample("page", 2, "python", "first\n"),
        Sample("page", 8, "python", "second\n", output="printed\n"),
        Sample("page", 12, "js", "third\n", output="printed\n"),
        Sample("page", 23, "rust", "fourth\n", excerpt_of="a/b.rs"),
        Sample("page", 28, "java", "fifth\n", exempt=True),
    ]


def test_output_without_a_sample_is_rejected() -> None:
    with pytest.raises(ValueError, match="page:3: an output must"):
        parse("page", "<!-- output -->\n```text\nprinted\n```\n")


def test_only_an_ellipsis_is_a_wildcard() -> None:
    assert matches("token … (a.b)\n", "token 17 (a.b)\n")
    assert not matches("token … (a.b)\n", "token 17 (axb)\n")
    assert not matches("token\n", "token\nmore\n")


def test_excerpt_is_whole_contiguous_lines() -> None:
    source = "def f():\n    one\n    two\n    three\n"
    assert is_excerpt("one\ntwo\n", source)
    assert not is_excerpt("one\nthree\n", source)
    assert not is_excerpt("ne\ntwo\n", source)
