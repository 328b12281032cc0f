"""Computes embeddings of texts: vectors that are close to each other if the texts have a similar meaning.

    python embedding.py MODEL TEXT    prints the embedding of a text as pgvector and JSON have it
"""

import pathlib
import sys
from typing import Any

import numpy as np
import onnxruntime
from huggingface_hub import constants, snapshot_download
from tokenizers import Padding, Tokenizer, Truncation

MODEL = "Xenova/all-MiniLM-L6-v2"
FILE = "onnx/model.onnx"

AT_ONCE = 32  # texts; more need more memory and are no faster

# The environment may set a timeout of decades for a slow mirror, but Python's sockets refuse more than 24 days.
constants.HF_HUB_ETAG_TIMEOUT = min(constants.HF_HUB_ETAG_TIMEOUT, 24 * 3600)


class Model:
    """A sentence-transformers model in ONNX form that averages its tokens' vectors, as most of them do."""

    def __init__(self, name: str = MODEL, file: str = FILE, tokens: int = 256) -> None:
        """Loads a model from a folder, or by its name from huggingface.co. It ignores a text's further tokens."""
        folder = pathlib.Path(name)
        if not folder.is_dir():
            folder = pathlib.Path(snapshot_download(name, allow_patterns=["tokenizer.json", file, f"{file}_data"]))
        tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
        # To the longest text of a batch; the file may say that all texts are as long as the model permits.
        pad = tokenizer.padding or Padding(pad_id=0, pad_token="[PAD]")
        tokenizer.padding = Padding(pad_id=pad.pad_id, pad_token=pad.pad_token)
        tokenizer.truncation = Truncation(max_length=tokens)
        self.tokenizer = tokenizer.compile()
        self.session = onnxruntime.InferenceSession(str(folder / file), providers=["CPUExecutionProvider"])
        self.inputs = {i.name for i in self.session.get_inputs()}
        self.dimensions = self._embed(["x"]).shape[1]

    def embed(self, texts: list[str]) -> list[str]:
        """The embeddings of texts, in their order, as JSON arrays. Their length is 1."""
        # Texts of one length together need the least padding.
        order = sorted(range(len(texts)), key=lambda i: len(texts[i]))
        out = [""] * len(texts)
        for at in range(0, len(order), AT_ONCE):
            some = order[at : at + AT_ONCE]
            for i, vector in zip(some, self._embed([texts[i] for i in some])):
                # More digits than six are below the precision of the model.
                out[i] = "[" + ",".join(f"{v:.6g}" for v in vector.tolist()) + "]"
        return out

    def _embed(self, texts: list[str]) -> Any:
        encoded = self.tokenizer.encode_batch(texts)
        mask = np.array([e.attention_mask for e in encoded], dtype=np.int64)
        given = {
            "input_ids": np.array([e.ids for e in encoded], dtype=np.int64),
            "attention_mask": mask,
            "token_type_ids": np.zeros_like(mask),
        }
        tokens = self.session.run(None, {name: v for name, v in given.items() if name in self.inputs})[0]
        vectors = (tokens * mask[:, :, None]).sum(axis=1) / mask.sum(axis=1, keepdims=True)
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    print(Model(sys.argv[1]).embed([" ".join(sys.argv[2:])])[0])
