"""Embeds real texts with all-MiniLM-L6-v2, for the benchmarks of vectors.

    pip install onnxruntime 'tokenizers<1' huggingface_hub numpy
    python tests/bench/embeddings.py /tmp/embeddings < TEXTS

TEXTS has one text a line, such as the summaries of a registry's packages. The script draws distinct texts of a few words. It writes
them to PREFIX.txt, and their embeddings to PREFIX.f32: 384 little-endian floats each, of length 1. Both files grow in random order,
so any beginning of them is a fair sample.
"""

import argparse
import itertools
import random
import sys

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
ROUND = 1000


def embed(session: onnxruntime.InferenceSession, tokens: list[list[int]]) -> np.ndarray:
    """Runs texts of equal length together, so that none needs padding."""
    vectors = np.empty((len(tokens), DIMENSIONS), "<f4")
    by_length = sorted(range(len(tokens)), key=lambda row: len(tokens[row]))
    for _, group in itertools.groupby(by_length, key=lambda row: len(tokens[row])):
        while rows := list(itertools.islice(group, 32)):
            ids = np.array([tokens[row] for row in rows], np.int64)
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
            vectors[rows] = session.run(None, inputs)[0].mean(axis=1)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("prefix")
    parser.add_argument("--count", type=int, default=101_000)
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--weights", default="onnx/model_quantized.onnx", help="the file of the model")
    args = parser.parse_args()

    texts = list({line.lower(): line.strip() for line in sys.stdin if line.isascii() and 3 <= len(line.split()) <= 8}.values())
    if len(texts) < args.count:
        sys.exit(f"The input has only {len(texts)} distinct texts of 3 to 8 words.")
    texts = random.Random(1).sample(texts, args.count)
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = args.threads
    session = onnxruntime.InferenceSession(hf_hub_download(MODEL, args.weights), options)
    with open(f"{args.prefix}.txt", "w", buffering=1) as lines, open(f"{args.prefix}.f32", "wb", buffering=0) as vectors:
        for start in range(0, len(texts), ROUND):
            some = texts[start : start + ROUND]
            embedded = embed(session, [tokenizer.encode(text).ids for text in some])
            lines.write("\n".join(some) + "\n")
            vectors.write(embedded.tobytes())


if __name__ == "__main__":
    main()
