"""Sentence embeddings by all-MiniLM-L6-v2, in its ONNX form. Running this file downloads the model."""

import functools

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL, DIMENSION = "Xenova/all-MiniLM-L6-v2", 384


@functools.cache
def model() -> tuple[Tokenizer, onnxruntime.InferenceSession]:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    onnxruntime.disable_telemetry_events()
    return tokenizer, onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)


@functools.cache
def embed(text: str) -> list[float]:
    """The mean of the tokens' vectors, scaled to length 1."""
    tokenizer, session = model()
    tokens = tokenizer.encode(text)
    ids = numpy.array([tokens.ids[: sum(tokens.attention_mask)]], dtype=numpy.int64)
    inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
    mean = session.run(None, inputs)[0][0].mean(axis=0)
    return (mean / numpy.linalg.norm(mean)).tolist()


if __name__ == "__main__":
    model()
